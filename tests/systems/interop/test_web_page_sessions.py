"""The Sessions tab in a real browser: a lock's holder while it lives, and after its end."""

import pytest

from tests.cli.running import Znoded
from tests.support.server_process import ServerProcess
from tests.systems.interop.web_page import MARKUP, OUT_OF_BOUNDS, connected, sign_in_as_operator, url
from znoded.common.lock_queue import name_prefixes

pytestmark = pytest.mark.tier("interop")


def test_a_session_shows_why_it_ended_and_what_went_with_it(page, expect, tmp_path):
    with ServerProcess(tmp_path) as server, connected(server.address) as client:
        client.add_auth("digest", f"{MARKUP}:pw")
        for name in name_prefixes("a", False):
            client.create(f"/job/{name}", ephemeral=True, sequence=True, makepath=True)
        client.create("/member", ephemeral=True)
        session, main = hex(client.client_id[0]), page.locator("main")
        page.goto(url(server, "sessions"))
        expect(main).to_contain_text("1 session")
        page.keyboard.type(f"/ {session}\n")
        expect(main).to_contain_text("2 ephemerals")
        Znoded(admin_port=server.admin_port).ok("expire-session", session, "--data-dir", server.data_dir)
        expect(main).to_contain_text("ended by an operator")
        expect(main.locator("tbody td")).to_contain_text(["/job", "held"])
        expect(main).to_contain_text("/member")
        assert [text in main.inner_text() for text in ("127.0.0.1", "shown to operators")] == [False, True]
        sign_in_as_operator(page, server)
        expect(main).to_contain_text("ended by an operator (the operator token at 127.0.0.1)")
        expect(main).to_contain_text(f"digest:{MARKUP}")
        page.set_viewport_size({"width": 375, "height": 700})
        assert page.evaluate(OUT_OF_BOUNDS) == []
        page.goto(url(server, "sessions/0x7"))
        expect(main).to_contain_text("No such session")
