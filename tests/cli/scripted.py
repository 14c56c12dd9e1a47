"""An in-memory server whose admin answers and four-letter words a test dictates, as those of any state of a cluster."""

import json
import re
import socket
from urllib.parse import parse_qsl, urlsplit

from tests.cli.in_memory import Stream
from tests.cli.running import Znoded


class Scripted:
    """`routes` has for a route its JSON, a status with the JSON, or a list of these whose last item repeats.

    `words` has for a port its answers by word, or the error of a connection to it. The real server answers the rest.
    """

    def __init__(self, network, monkeypatch):
        self.server, self.clock, self.routes, self.words = network.start(), network.clock, {}, {}
        #: The method, the route, the query and the body of each request to one of `routes`.
        self.requests = []
        self.znoded = Znoded(admin_port=self.server.admin_port)
        self.real_answer, self.server.answer = self.server.answer, self.answer
        monkeypatch.setattr(socket, "create_connection", self.dial)

    def answer(self, request):
        method, target, _ = request.decode().split(" ", 2)
        url = urlsplit(target)
        if url.path not in self.routes:
            return self.real_answer(request)
        body = json.loads(request.partition(b"\r\n\r\n")[2] or "null")
        self.requests.append((method, url.path, dict(parse_qsl(url.query)), body))
        answer = next_of(self.routes[url.path])
        status, content = answer if isinstance(answer, tuple) else (200, answer)
        text = content if isinstance(content, bytes) else json.dumps(content).encode()
        return b"HTTP/1.1 %d Scripted\r\nContent-Length: %d\r\n\r\n%s" % (status, len(text), text)

    def dial(self, address, *_):
        if address[1] not in self.words:
            return self.server.network.dial(address)
        words, stream = next_of(self.words[address[1]]), Stream(None, address[1])
        stream.sendall = lambda word: stream.unread.extend(words.get(word[:4].decode(), "").encode())
        return stream


def next_of(answers):
    if isinstance(answers, list):
        answers = answers.pop(0) if len(answers) > 1 else answers[0]
    if isinstance(answers, BaseException):
        raise answers
    return answers


def refusal(status, reason="<refused>"):
    return status, {"error": reason}


def numbers(text):
    """Return the whole numbers of a text, in order."""
    return [int(each, 16 if "x" in each else 10) for each in re.findall(r"0x[0-9a-f]+|\d+", text)]


def marks(text):
    """Return the words that a test has put in angle brackets, in order."""
    return re.findall(r"<(\w+)>", text)


def rows(text):
    return [line.split("\t") for line in text.splitlines() if "\t" in line]
