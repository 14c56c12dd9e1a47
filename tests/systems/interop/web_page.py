"""What the browser tests share, beside the fixtures `page` and `expect`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from kazoo.client import KazooClient

from tests.support.server_process import ServerProcess

TIMEOUT_MS = 60_000
MARKUP = '<img src=x onerror="document.title=1"> & #?%41 ü'
EDIT = "[admin]\nedit = true\n"
#: Returns the texts that leave the window, or the cell, card or dialog that they are in.
OUT_OF_BOUNDS = """() => {
  const [walker, range, found] = [document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT), new Range(), []];
  while (walker.nextNode()) {
    const parent = walker.currentNode.parentElement;
    if (parent.closest(".name, #identity, textarea")) continue; // cut off with an ellipsis, or scrolled
    range.selectNode(walker.currentNode);
    const { width, left, right } = range.getBoundingClientRect();
    const box = parent.closest("td, dd, button, nav, .card, dialog, body").getBoundingClientRect();
    if (width && (left < box.left - 1 || right > Math.min(box.right, innerWidth) + 1)) found.push(`${range}`);
  }
  return found;
}"""


@contextmanager
def connected(address: str) -> Iterator[KazooClient]:
    client = KazooClient(address, timeout=30)
    client.start(timeout=60)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def url(server: ServerProcess, place: str = "") -> str:
    return f"http://127.0.0.1:{server.admin_port}/#/{place}"


def sign_in(page, user: str, password: str) -> None:
    page.get_by_role("button", name="Sign in").last.click()
    page.get_by_label("User").fill(user)
    page.get_by_label("Password").fill(password)
    page.keyboard.press("Enter")


def sign_in_as_operator(page, server) -> None:
    sign_in(page, "", (server.data_dir / "operator-token").read_text())


def press(page, *names: str) -> None:
    for name in names:
        page.get_by_role("button", name=name, exact=True).last.click()


def save(page) -> None:
    press(page, "Review", "Save")
    page.locator(".editor").wait_for(state="detached")


def edit(page, address: str, text: str) -> None:
    page.goto(address)
    press(page, "Edit")
    page.locator("textarea").fill(text)
