"""The expiry of configured certificates."""

from __future__ import annotations

import os
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from znoded.common.certificates import certificate_pem, issue
from znoded.config import Config
from znoded.config.schema import AdminConfig, ApiConfig, CellTlsConfig, ClientConfig, ClusterConfig, MetricsConfig
from znoded.status.certificates import CertificateExpiry


def write(path: Path, *years: int) -> None:
    """Replace a file by certificates that expire when these years begin."""
    pairs = (issue("test", None, since=datetime(2000, 1, 1), until=datetime(year, 1, 1)) for year in years)
    pems = [certificate_pem(pair.certificate) for pair in pairs]
    path.with_suffix(".new").write_bytes(b"".join(pems))
    os.replace(path.with_suffix(".new"), path)


def years(expiry: CertificateExpiry) -> dict[str, int]:
    metrics: list[Any] = [each for each in expiry.metrics() if each.name == "certificate_expiry_timestamp_seconds"]
    return {each.labels["use"]: datetime.fromtimestamp(each.value, UTC).year for each in metrics}


def test_a_chain_ends_with_its_first_certificate_and_a_ca_file_with_its_last(tmp_path: Path) -> None:
    chain, ca = tmp_path / "chain.pem", tmp_path / "ca.pem"
    write(chain, 2040, 2035)
    write(ca, 2020, 2045)
    tls = CellTlsConfig(certificate=str(chain), private_key=str(chain), ca=str(ca))
    assert years(CertificateExpiry(Config(cluster=ClusterConfig(tls=tls)))) == {"peer": 2035, "peer_ca": 2045}


def test_a_renewal_is_seen_and_a_broken_file_keeps_the_last_value(tmp_path: Path) -> None:
    file = tmp_path / "api.pem"
    expiry = CertificateExpiry(Config(api=ApiConfig(listen=f"ssl:2380:privateKey=key.pem:certKey={file}")))
    assert years(expiry) == {}
    for year in (2035, 2036):
        write(file, year)
        assert years(expiry) == {"api": year}
    file.write_text("half written")
    assert years(expiry) == {"api": 2036}


def test_every_listener_counts_and_mntr_has_the_first_end_of_each_use(tmp_path: Path) -> None:
    def endpoint(year: int) -> str:
        write(tmp_path / f"{year}.pem", year)
        return f"ssl:{year}:privateKey=key.pem:certKey={tmp_path}/{year}.pem"

    config = Config(
        client=ClientConfig(listen=tuple(map(endpoint, (2042, 2041, 2043)))),
        admin=AdminConfig(listen=endpoint(2044)),
        metrics=MetricsConfig(listen=endpoint(2045)),
    )
    metrics: list[Any] = list(CertificateExpiry(config).mntr_metrics())
    ends = {each.labels["key"]: datetime.fromtimestamp(each.value, UTC).year for each in metrics}
    assert ends == {"client": 2041, "admin": 2044, "metrics": 2045}
