"""Reads the size of a StatefulSet from within one of its pods."""

from __future__ import annotations

import http.client
import json
import os
import ssl
from contextlib import closing
from http import HTTPStatus
from pathlib import Path
from typing import Any

TIMEOUT_S = 3.0


def replicas_of(stateful_set: str, account: Path) -> int | None:
    """0 if it is gone, None if the API server does not say. `account` has the files token, ca.crt and namespace."""
    try:
        namespace = (account / "namespace").read_text().strip()
        # A namespace that is being deleted gets no new pods, and keeps its other objects until the pods are gone.
        if _get(f"/api/v1/namespaces/{namespace}", account).get("metadata", {}).get("deletionTimestamp"):
            return 0
        scale = _get(f"/apis/apps/v1/namespaces/{namespace}/statefulsets/{stateful_set}/scale", account)
        return 0 if scale.get("code") == HTTPStatus.NOT_FOUND else int(scale["spec"].get("replicas", 0))
    except (OSError, ValueError, KeyError, http.client.HTTPException):
        return None


def _get(path: str, account: Path) -> dict[str, Any]:
    """The object, or a Status with the `code` of the refusal."""
    host, port = os.environ["KUBERNETES_SERVICE_HOST"], int(os.environ["KUBERNETES_SERVICE_PORT"])
    context = ssl.create_default_context(cafile=account / "ca.crt")
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # the CAs of older clusters lack key identifiers
    with closing(http.client.HTTPSConnection(host, port, timeout=TIMEOUT_S, context=context)) as connection:
        connection.request("GET", path, headers={"Authorization": f"Bearer {(account / 'token').read_text().strip()}"})
        return dict(json.load(connection.getresponse()))
