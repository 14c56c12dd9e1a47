"""How a process divides its memory, by the rules of docs/reference/limits.md."""

from znoded.config import parse
from znoded.config.memory import client_bytes, fit_to_memory, process_bytes, tree_capacity_bytes, unstored_limit_bytes

MIB = 1 << 20
WORKERS = {"client.workers": 2}
BUFFERS_MIB = {
    "limits.outstanding_bytes": 64,
    "limits.multi_read_bytes": 32,
    "limits.unread_bytes": 256,
    "limits.api_unread_bytes": 256,
    "log.checkpoint_bytes": 16,
    "cluster.log_tail_bytes": 32,
    "proxy.backlog_bytes": 32,
}


def test_a_proxy_or_a_server_with_workers_has_half_the_room_for_the_tree():
    configs = [parse({}, keys) for keys in ({}, WORKERS, {"proxy.upstream": ["a:1"]})]
    for memory_mib, whole, half in (8, 1, 1), (160, 10, 10), (512, 224, 112), (4096, 2976, 1488):
        assert [tree_capacity_bytes(each, memory_mib * MIB) / MIB for each in configs] == [whole, half, half]


def test_workers_share_the_memory_equally():
    for memory_mib, expected in (384, [128, 16, 16]), (3072, [1024, 128, 64]), (12_288, [4096, 512, 128]):
        config = parse({}, WORKERS | {"limits.memory_bytes": memory_mib * MIB})
        assert [share(config) / MIB for share in (process_bytes, client_bytes, unstored_limit_bytes)] == expected
    assert unstored_limit_bytes(parse({}, {"limits.memory_bytes": 0})) == unstored_limit_bytes(parse({})) == 128 * MIB


def test_each_buffer_shrinks_below_2_gib_unless_it_is_set():
    for memory_mib, divisor in (4096, 1), (512, 4), (64, 32):
        sizes = {key: max(mib // divisor, 1) * MIB for key, mib in BUFFERS_MIB.items()}
        sizes["limits.memory_bytes"] = 3 * memory_mib * MIB
        for own in WORKERS, *(WORKERS | {key: 50 * MIB} for key in BUFFERS_MIB):
            assert fit_to_memory(parse({}, own), memory_mib * MIB) == parse({}, sizes | own)
