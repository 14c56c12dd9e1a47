"""The table of ZooKeeper's four-letter words: which are allowed by default, and what each needs and reveals.

`status/four_letter_words.py` produces their output.
"""

from __future__ import annotations

from typing import NamedTuple


class Word(NamedTuple):
    """What is known of a four-letter word, apart from its output."""

    #: Whether it is in the default of `words.allow`.
    is_default: bool = False
    #: Whether it is answered in every state of the server, even when the server is not serving.
    always_answers: bool = False
    #: Whether a serving server answers it, and the admin command that names it, without a quorum. Operators need these
    #: words then. The others fail, which alerts monitoring.
    without_quorum: bool = False
    #: Whether it shows znode paths regardless of ACLs. Its admin command is then served only if the word is allowed.
    shows_paths: bool = False
    #: What to ask the worker processes first, if the word is about clients. Words with the same query share a round.
    worker_query: str = ""


#: The default of `words.allow` is printed in this order.
WORDS = {
    "ruok": Word(is_default=True, always_answers=True, without_quorum=True),
    "srvr": Word(is_default=True, worker_query="mntr"),
    "stat": Word(is_default=True, worker_query="cons"),
    "mntr": Word(is_default=True, worker_query="mntr"),
    "conf": Word(is_default=True, without_quorum=True),
    "envi": Word(is_default=True, always_answers=True),
    "isro": Word(is_default=True, always_answers=True, without_quorum=True),
    "cons": Word(is_default=True, without_quorum=True, worker_query="cons"),
    "wchs": Word(is_default=True, without_quorum=True, worker_query="wchs"),
    "dirs": Word(is_default=True, without_quorum=True),
    "dump": Word(without_quorum=True, shows_paths=True, worker_query="cons"),
    "wchc": Word(without_quorum=True, shows_paths=True, worker_query="wchc"),
    "wchp": Word(without_quorum=True, shows_paths=True, worker_query="wchc"),
    "crst": Word(without_quorum=True, worker_query="crst"),
    "srst": Word(without_quorum=True, worker_query="srst"),
    "gtmk": Word(always_answers=True),
    "stmk": Word(always_answers=True),
    "hash": Word(),
}
#: The worker queries whose answers list every connection or watch, and so may be long.
LIST_QUERIES = ("cons", "wchc")
