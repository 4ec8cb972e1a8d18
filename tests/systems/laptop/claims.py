"""A claim is something that a user needs. One that fails does not end its scene."""

import time

# Emulation on a busy machine is slow. Only a failure waits this long.
PATIENCE_SECONDS = 900
STARTED = time.monotonic()

failures = []


def claim(text, holds):
    print(f"{time.monotonic() - STARTED:5.0f} s  {'ok  ' if holds else 'FAIL'}  {text}", flush=True)
    if not holds:
        failures.append(text)


def wait_for(what, probe, seconds=PATIENCE_SECONDS, pause=0.3):
    """Returns the first true result of `probe`."""
    deadline = time.monotonic() + seconds
    while not (result := probe()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {seconds} s for {what}")
        time.sleep(pause)
    return result
