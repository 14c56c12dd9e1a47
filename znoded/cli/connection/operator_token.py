"""The operator token of the option `--data-dir`."""

from __future__ import annotations

import os

import click


def operator_token(data_dir: str) -> str:
    """Raises ClickException."""
    from znoded.access.operator import TOKEN_FILE, read_token  # it loads Twisted, which most commands do not need

    path = os.path.join(data_dir, TOKEN_FILE)
    try:
        token = read_token(data_dir)
    except PermissionError as error:
        raise click.ClickException(f"cannot read {path}: run this as the user that runs the member") from error
    except OSError as error:
        raise click.ClickException(
            f"cannot read {path}: {error.strerror}; --data-dir names the data directory of the running member"
        ) from error
    if not token:
        raise click.ClickException(f"{path} holds no token: delete it and restart the member")
    return token.decode()
