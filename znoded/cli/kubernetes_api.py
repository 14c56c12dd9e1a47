"""Reads the size of a StatefulSet from within one of its pods."""

from __future__ import annotations

import http.client
import json
import os
import ssl
from contextlib import closing
from http import HTTPStatus
from pathlib import Path

TIMEOUT_S = 3.0


def replicas_of(stateful_set: str, account: Path) -> int | None:
    """0 if it is gone, None if the API server does not say. `account` has the files token, ca.crt and namespace."""
    try:
        namespace, token = ((account / name).read_text().strip() for name in ("namespace", "token"))
        host, port = os.environ["KUBERNETES_SERVICE_HOST"], int(os.environ["KUBERNETES_SERVICE_PORT"])
        context = ssl.create_default_context(cafile=account / "ca.crt")
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # the CAs of older clusters lack key identifiers
        with closing(http.client.HTTPSConnection(host, port, timeout=TIMEOUT_S, context=context)) as connection:
            path = f"/apis/apps/v1/namespaces/{namespace}/statefulsets/{stateful_set}/scale"
            connection.request("GET", path, headers={"Authorization": f"Bearer {token}"})
            response = connection.getresponse()
            if response.status == HTTPStatus.NOT_FOUND:
                return 0
            return int(json.load(response)["spec"].get("replicas", 0))
    except (OSError, ValueError, KeyError, http.client.HTTPException):
        return None
