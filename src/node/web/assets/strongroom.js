// Every page works without this script. It adds buttons to copy a command, and to copy and print the key. It deletes
// the key once the stylesheet has hidden it, makes times local, and keeps a form filled for the way back.

/** @param {HTMLElement} button
 * @param {Element} source */
function offerToCopy(button, source) {
  const label = button.textContent;
  button.hidden = false;
  button.addEventListener("click", async () => {
    try {
      await navigator.clipboard.writeText(source.textContent);
      button.textContent = button.dataset.copied ?? label;
      setTimeout(() => button.replaceChildren(label), 2000);
    } catch {
      // The browser does not allow it: Ctrl+C copies the selection.
      getSelection()?.selectAllChildren(source);
    }
  });
}

for (const command of document.querySelectorAll(".command code")) {
  if (command.nextElementSibling instanceof HTMLElement) offerToCopy(command.nextElementSibling, command);
}

const [whole, copyButton, printButton] = ["whole", "copy", "print"].map((id) => document.getElementById(id));
if (whole && copyButton && printButton) {
  offerToCopy(copyButton, whole);
  printButton.hidden = false;
  printButton.addEventListener("click", () => print());
}

const zone = document.getElementById("zone");
const zoneName = Intl.DateTimeFormat().resolvedOptions().timeZone;
zone?.replaceChildren(zone.dataset.text?.replace("ZONE", zoneName) ?? "");

/** As `2030-01-31 17:45`, like the days in tables.
 * @param {Date} at */
function local(at) {
  return new Date(at.getTime() - at.getTimezoneOffset() * 60_000).toISOString().slice(0, 16).replace("T", " ");
}

function showTimes() {
  const [today, relative] = [
    local(new Date()).slice(0, 11),
    new Intl.RelativeTimeFormat(document.documentElement.lang),
  ];
  for (const time of document.querySelectorAll("time")) {
    const at = new Date(time.dateTime);
    if (!time.dataset.local || Number.isNaN(at.getTime())) continue;
    const text = time.dataset.local === "time" ? local(at).replace(today, "") : local(at);
    const minutes = Math.round((Number(time.dataset.left ?? 0) - performance.now()) / 60_000);
    const left = minutes < 120 ? relative.format(minutes, "minute") : relative.format(Math.round(minutes / 60), "hour");
    time.textContent = minutes > 0 ? `${text} (${left})` : text;
    time.dataset.zone = zoneName;
  }
}
showTimes();
if (document.querySelector("time[data-left]")) setInterval(showTimes, 30_000);

// Replacing the entry in the history also drops its POST, so Back leads to the filled form and sends nothing again.
const kept = document.querySelector("form.kept");
function keepForm() {
  if (!(kept instanceof HTMLFormElement)) return;
  const names = ["user", "key", "reason", "words", "ticket"];
  // A recovery key in the wrong field must not stay in the history.
  const isKey = (/** @type {unknown} */ text) => /(\d{6}\D?){3}|^\s*([a-z\d]{4}-){5}|([a-z]{8}-){3}/i.test(`${text}`);
  const fields = [...new FormData(kept)].filter(([name, value]) => names.includes(name) && !isKey(value));
  history.replaceState(Object.fromEntries(fields), "", location.href);
}
for (const input of kept?.querySelectorAll("input") ?? []) {
  const value = history.state?.[input.name];
  if (value === undefined || input.type === "hidden") continue;
  if (input.type === "radio") input.checked = input.value === value;
  else input.value = value;
}
addEventListener("submit", ({ submitter }) => submitter?.getAttribute("name") === "save" || keepForm());
addEventListener("click", ({ target }) => target instanceof Element && target.closest("a") && keepForm());

function forget() {
  whole?.replaceChildren();
  for (const part of document.querySelectorAll(".secret")) part.remove();
}
addEventListener("animationend", ({ animationName }) => animationName === "leave" && forget());
addEventListener("pagehide", forget);
