# Release: 0.5.0
# Needs: server
"""The Twisted client runs a conditional transaction, and reports a refusal with its code."""

import os

from twisted.internet.defer import Deferred
from twisted.internet.task import react

from znoded.client import ApiError
from znoded.client.twisted_io import twisted_client


async def main(reactor):
    async with twisted_client(reactor, os.environ["API_HOSTS"], patience_s=120) as client:
        for value in b"first", b"second":
            done = await client.txn().when_absent("/twisted").create("/twisted", value).commit()
            assert done.succeeded == (value == b"first")
        code = None
        try:
            await client.txn().create("/twisted", b"third").commit()
        except ApiError as error:
            code = error.code
        assert code == "key_exists"
        assert (await client.get("/twisted")).value == b"first"


react(lambda reactor: Deferred.fromCoroutine(main(reactor)))
