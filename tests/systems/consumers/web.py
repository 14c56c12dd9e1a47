"""HTTP requests to a consumer on loopback."""

import urllib.error
import urllib.request

from tests.support.waiting import wait_until

TIMEOUT_S = 900


def fetch(port, path, body=None, content_type="text/plain", method=None):
    """The response's text. Raises OSError, with the text of an error response."""
    data = None if body is None else body.encode()
    request = urllib.request.Request(
        f"http://127.0.0.1:{port}{path}", data, {"Content-Type": content_type}, method=method
    )
    try:
        with urllib.request.urlopen(request, timeout=TIMEOUT_S) as response:
            return response.read().decode()
    except urllib.error.HTTPError as error:
        raise OSError(f"{path}: {error.code} {error.read().decode()}") from None


def eventually(condition):
    """The first true result. A failed request is repeated; a timeout shows the last failure."""
    errors = ["no request failed"]

    def attempt():
        try:
            return condition()
        except OSError as error:
            errors.append(error)

    return wait_until(attempt, lambda: errors[-1], timeout_s=TIMEOUT_S, min_pause_s=0.5)
