"""The client of an admin listener, and its options: `--admin`, `--auth`, `--data-dir`, and those for HTTPS."""

from __future__ import annotations

import base64
import http.client
import json
import os
import ssl
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager
from functools import partial, wraps
from http import HTTPStatus
from typing import Any
from urllib.parse import urlsplit

import click
from click.core import ParameterSource

from znoded.addresses import Address
from znoded.cli.output import stacked
from znoded.login_schemes import DIGEST, SASL

PASSWORD_VARIABLE = "ZNODED_ADMIN_KEY_PASSWORD"
CA_PASSWORD_VARIABLE = "ZNODED_ADMIN_CA_PASSWORD"
_OPTIONS = {
    "key": "The private key of that certificate, if it has a file of its own.",
    "cert": "A client certificate for the admin listener: PEM, PKCS12 or JKS.",
    "ca": "The CAs to trust for an https admin listener: PEM, PKCS12 or JKS.  [default: the system's]",
}


def tls_options(side: str = "admin") -> Callable[[Any], Any]:
    """`--admin-ca` and its like, or `--SIDE-ca` for one of two listeners. `admin_context` finds their values."""
    option = partial(click.option, metavar="FILE", expose_value=False, callback=_keep)
    texts = _OPTIONS if side == "admin" else {name: f"In place of --admin-{name}." for name in _OPTIONS}
    return stacked(*(option(f"--{side}-{name}", help=text) for name, text in reversed(texts.items())))


def _keep(context: click.Context, parameter: click.Parameter, value: str | None) -> None:
    context.meta[f"znoded.{parameter.name}"] = value


def given_files() -> dict[str, str]:
    """The values of the running command's options, by `ca`, `cert` and `key`."""
    meta = click.get_current_context().meta
    return {name: file for name in reversed(_OPTIONS) if (file := meta.get(f"znoded.admin_{name}"))}


def use_files(files: Mapping[str, str | None]) -> None:
    """As if the running command had been given these."""
    click.get_current_context().meta.update({f"znoded.admin_{name}": files.get(name) for name in _OPTIONS})


def admin_context(side: str = "admin") -> ssl.SSLContext:
    """The TLS side of the running command, by its options or the environment. Raises ClickException."""
    from znoded.cli.connection.tls_files import client_context  # it loads cryptography, which most commands do not need
    from znoded.net.tls.key_stores import TlsFilesError

    running = click.get_current_context(silent=True)
    given = running.meta if running else {}
    key, certificate, ca = (
        given.get(f"znoded.admin_{name}") or os.environ.get(f"ZNODED_ADMIN_{name.upper()}") or None for name in _OPTIONS
    )
    own_key, own_certificate, own_ca = (given.get(f"znoded.{side}_{name}") for name in _OPTIONS)
    flag = "--admin"
    if side != "admin" and (own_key or own_certificate):
        key, certificate, flag = own_key, own_certificate, f"--{side}"
    ca, ca_flag = (own_ca, f"--{side}-ca") if own_ca else (ca, "--admin-ca")
    if key and not certificate:
        raise click.UsageError(f"{flag}-key needs {flag}-cert")
    password = os.environ.get(PASSWORD_VARIABLE, "")
    ca_password = os.environ.get(CA_PASSWORD_VARIABLE) or (password if ca == certificate else "")
    try:
        return client_context(ca, ca_password, certificate, key, password)
    except TlsFilesError as error:
        is_ca = ca is not None and str(error).startswith(ca)
        option, variable = (ca_flag, CA_PASSWORD_VARIABLE) if is_ca else (f"{flag}-cert", PASSWORD_VARIABLE)
        advice = f"; {variable} gives the password" if "password" in str(error) else ""
        raise click.ClickException(f"{option}: {error}{advice}") from error


DEFAULT_URL = "http://127.0.0.1:8080"
URL_VARIABLE = "ZNODED_ADMIN"
TIMEOUT_S = 10.0
#: In place of a header: each request gets a new Kerberos token.
NEGOTIATE = "Negotiate"
ANSWER_BYTES_MOST = 1 << 24


class AdminError(click.ClickException):
    """A request failed. `status` is that of the answer, 0 if none came; `code` its error code, if it has one."""

    def __init__(self, message: str, status: int = 0, code: str = "") -> None:
        super().__init__(message)
        self.status = status
        self.code = code


class AdminClient:
    """Sends requests to one admin listener. It uses no proxy and follows no redirect, since they carry credentials."""

    def __init__(self, url: str, authorization: str | None = None, side: str = "admin") -> None:
        """Raises click.BadParameter if `url`, of the option `--SIDE`, is no HTTP URL. The scheme may be left out."""
        self._flag = f"--{side}"
        try:
            parts = urlsplit(url if "://" in url else f"http://{url}")
            self._port = parts.port
        except ValueError as error:
            raise click.BadParameter(f"{url!r} is not a URL: {error}", param_hint=self._flag) from error
        if parts.scheme not in ("http", "https") or not parts.hostname or parts.username is not None:
            raise click.BadParameter(f"expected a URL such as {DEFAULT_URL}", param_hint=self._flag)
        self._connection: Callable[..., http.client.HTTPConnection] = http.client.HTTPConnection
        if parts.scheme == "https":
            self._connection = partial(http.client.HTTPSConnection, context=admin_context(side))
        self.host = parts.hostname
        self._prefix = parts.path.rstrip("/")
        self._headers = {} if authorization is None else {"Authorization": authorization}
        self.url = f"{parts.scheme}://{parts.netloc}{self._prefix}"

    def at_host(self, host: str) -> AdminClient:
        """The same scheme and port at another host. A login goes there only over TLS, a token never."""
        scheme, authorization = self.url.partition(":")[0], self._headers.get("Authorization", "Bearer")
        is_sent = scheme == "https" and not authorization.startswith("Bearer")
        address = str(Address(host, self._port or (443 if scheme == "https" else 80)))
        return AdminClient(f"{scheme}://{address}", authorization if is_sent else None)

    @contextmanager
    def open(
        self, method: str, path: str, body: object = None, timeout_s: float = TIMEOUT_S
    ) -> Iterator[http.client.HTTPResponse]:
        """The response to a request with a JSON body or none. Raises AdminError unless its status is 2xx.

        `timeout_s` limits each silence, not the whole answer.
        """
        content = None if body is None else json.dumps(body).encode()
        headers = self._headers if content is None else {**self._headers, "Content-Type": "application/json"}
        if headers.get("Authorization") == NEGOTIATE:
            from znoded.access.kerberos import KerberosFailure, negotiate_header

            try:
                headers = {**headers, "Authorization": negotiate_header(self.host)}
            except KerberosFailure as failure:
                raise AdminError(f"{failure}; run kinit, and give {self._flag} the member's host name") from failure
        try:
            connection = self._connection(self.host, self._port, timeout=timeout_s)
        except http.client.InvalidURL as error:
            raise self._no_answer(path, error) from error
        with closing(connection):
            try:
                connection.request(method, self._prefix + path, content, headers)
                response = connection.getresponse()
            except (OSError, ValueError, http.client.HTTPException) as error:
                raise self._no_answer(path, error) from error
            with response:
                if not HTTPStatus.OK <= response.status < HTTPStatus.MULTIPLE_CHOICES:
                    told, code = _error_in(response)
                    route = path.partition("?")[0]
                    raise AdminError(f"{self.url}{route} answers {response.status}: {told}", response.status, code)
                yield response

    def json(self, method: str, path: str, body: object = None, timeout_s: float = TIMEOUT_S) -> Any:
        """The decoded answer to a request. Raises AdminError."""
        with self.open(method, path, body, timeout_s) as response:
            try:
                return json.loads(response.read(ANSWER_BYTES_MOST))
            except (OSError, ValueError, http.client.HTTPException) as error:
                raise self._no_answer(path, error) from error

    def json_if_found(self, method: str, path: str, body: object = None, timeout_s: float = TIMEOUT_S) -> Any:
        """As `json`, but None for the status 404, as from a release or a kind of server that lacks the route."""
        try:
            return self.json(method, path, body, timeout_s)
        except AdminError as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return None

    def _no_answer(self, path: str, error: Exception) -> AdminError:
        route = path.partition("?")[0]
        why = getattr(error, "strerror", None) or error
        hint = f"{self._flag} names the URL of a member's admin listener"
        if isinstance(error, ssl.SSLCertVerificationError):
            hint += f", and {self._flag}-ca the CA of its certificate"
        elif "WRONG_VERSION" in str(error):
            hint = f"this listener does not use TLS: give {self._flag} a URL with http://"
        elif self.url.startswith("http:") and isinstance(error, ConnectionResetError | http.client.BadStatusLine):
            hint += ", with https:// if it uses TLS"
        elif isinstance(error, ssl.SSLError):
            hint += f", and {self._flag}-cert a client certificate if it requires one"
        return AdminError(f"{self.url}{route} does not answer: {why}; {hint}")


#: The parameters `admin` and `data_dir`, for a command that has an `--auth` of its own.
admin_address_flags = stacked(
    click.option(
        "--admin",
        metavar="URL",
        # No `envvar`, which would win over the `--admin` of a group such as `members`.
        default=lambda: os.environ.get(URL_VARIABLE) or DEFAULT_URL,
        help=f"A member's admin listener.  [env var: {URL_VARIABLE}; default: {DEFAULT_URL}]",
    ),
    tls_options(),
    click.option("--data-dir", metavar="DIRECTORY", help="That member's data directory, for its operator token."),
)
#: The parameters `admin`, `auth` and `data_dir`.
admin_flags = stacked(
    admin_address_flags,
    click.option(
        "--auth",
        metavar="digest:USER:PASSWORD",
        envvar="ZNODED_AUTH",
        show_envvar=True,
        help="Or sasl:USER:PASSWORD, or kerberos. Changes need a superuser.",
    ),
)


def is_admin_given() -> bool:
    """Whether the user of the running command named an admin listener."""
    source = click.get_current_context().get_parameter_source("admin")
    return source is not ParameterSource.DEFAULT or bool(os.environ.get(URL_VARIABLE))


def admin_client(admin: str, auth: str | None, data_dir: str | None) -> AdminClient:
    """The client for the values of these options."""
    return AdminClient(admin, authorization_of(auth, data_dir))


def admin_options(command: Callable[..., int | None]) -> Callable[..., int | None]:
    """Give a click command the three options. It gets an `AdminClient` as its parameter `admin`."""

    @admin_flags
    @wraps(command)
    def with_client(admin: str, auth: str | None, data_dir: str | None, **others: object) -> int | None:
        return command(admin=admin_client(admin, auth, data_dir), **others)

    return with_client


def authorization_of(auth: str | None, data_dir: str | None) -> str | None:
    """The Authorization header for the values of `--auth` and `--data-dir`."""
    if data_dir is not None:
        return "Bearer " + operator_token(data_dir)
    if auth is None:
        return None
    if auth == "kerberos":
        from znoded.config.kerberos import NEEDS_EXTRA, has_library  # it loads Twisted

        if not has_library():
            raise click.ClickException(NEEDS_EXTRA)
        return NEGOTIATE
    scheme, _, user_password = auth.rstrip("\r\n").partition(":")
    if scheme not in (DIGEST.text, SASL.text) or ":" not in user_password:
        raise click.BadParameter("expected digest:USER:PASSWORD, sasl:USER:PASSWORD or kerberos", param_hint="--auth")
    return "Basic " + base64.b64encode(os.fsencode(user_password)).decode()


def _error_in(response: http.client.HTTPResponse) -> tuple[str, str]:
    try:
        answer = json.loads(response.read(ANSWER_BYTES_MOST))
        return str(answer["error"]), str(answer.get("code", ""))
    except (OSError, ValueError, KeyError, TypeError, http.client.HTTPException):
        return response.reason, ""


# ---- the operator token


def operator_token(data_dir: str) -> str:
    """The token in the directory that `--data-dir` names. Raises ClickException."""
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
