"""Finds the manual's examples by their content, so that a page can change its headings and its prose."""

import re
import textwrap

from machines import DOMAIN, expect
from manual import REPOSITORY

FENCED_BLOCK = re.compile(r"^ *```(\w+)\n(.*?)^ *```", re.DOTALL | re.MULTILINE)


def read_page(page):
    return (REPOSITORY / "docs" / f"{page}.md").read_text()


def block(page, language, content):
    """Returns the only block of the page that has `content`, with the hosts' domain in place of the example's."""
    blocks = [text for kind, text in FENCED_BLOCK.findall(read_page(page)) if kind == language and content in text]
    expect(len(blocks) == 1, f"docs/{page}.md has {len(blocks)} {language} blocks with {content}, and should have one")
    return textwrap.dedent(blocks[0]).replace("corp.example", DOMAIN)


def section(page, name):
    """Returns one section of an example of node.toml."""
    header = f"[{name}]"
    return header + block(page, "toml", header).split(header)[1].split("\n[")[0] + "\n"
