"""SIGTERM ends a command, wherever it arrives."""

import signal
from contextlib import suppress

import pytest

from znoded.cli.signals import interrupted_by_sigterm, raise_if_terminated


def test_a_sigterm_whose_exception_was_dropped_is_raised_again():
    with interrupted_by_sigterm():
        raise_if_terminated()
        with suppress(KeyboardInterrupt):
            signal.raise_signal(signal.SIGTERM)
        with pytest.raises(KeyboardInterrupt):
            raise_if_terminated()
    raise_if_terminated()
