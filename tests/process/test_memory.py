"""Reading the memory limit, from made-up files of /proc and /sys."""

import resource

import pytest

from znoded.process.memory import process_limit

MIB = 1 << 20
V2 = "30 1 0:26 {top} /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"
V1 = (
    "37 36 0:33 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n"
    "40 36 0:36 {top} /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n"
)
UNLIMITED_V1 = 9223372036854771712


@pytest.fixture(autouse=True)
def rlimits(monkeypatch):
    limits = {}
    monkeypatch.setattr(resource, "getrlimit", lambda kind: (limits.get(kind, resource.RLIM_INFINITY), -1))
    return limits


def lay_out(root, cgroup, mountinfo, files):
    texts = {"proc/self/cgroup": cgroup, "proc/self/mountinfo": mountinfo}
    for name, text in (texts | {f"sys/fs/cgroup/{name}": text for name, text in files.items()}).items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(f"{text}\n")


CGROUPS = {
    "v2, an ancestor": ("0::/a/b", V2, "/", {"a/b/memory.max": "max", "a/memory.max": MIB, "c/memory.max": 1}),
    "v2, its own": ("0::/a/b", V2, "/", {"a/b/memory.max": MIB, "a/memory.max": 2 * MIB}),
    "v2, high": ("0::/a", V2, "/", {"a/memory.max": 2 * MIB, "a/memory.high": MIB}),
    "v2, a namespace": ("0::/", V2, "/", {"memory.max": MIB}),
    "v2, a space in the name": ("0::/a b/c", V2, r"/a\040b", {"c/memory.max": MIB}),
    "v1 beside v2": ("4:memory:/a\n1:cpu:/b\n0::/", V1, "/", {"memory/a/memory.limit_in_bytes": MIB}),
    "v1, a container": ("4:memory:/docker/1f", V1, "/docker/1f", {"memory/memory.limit_in_bytes": MIB}),
    "v1, a hidden ancestor": (
        "4:memory:/pod/1f",
        V1,
        "/pod/1f",
        {"memory/memory.limit_in_bytes": UNLIMITED_V1, "memory/memory.stat": f"rss 1\nhierarchical_memory_limit {MIB}"},
    ),
}


@pytest.mark.parametrize("case", CGROUPS)
def test_the_smallest_limit_of_the_cgroup_counts(tmp_path, case):
    cgroup, mountinfo, top, files = CGROUPS[case]
    lay_out(tmp_path, cgroup, mountinfo.format(top=top), files)
    assert process_limit(1, root=tmp_path) == (MIB, "the cgroup's limit")


def test_without_a_limit_of_its_own_cgroup_the_machine_counts(tmp_path):
    machine = process_limit(1, root=tmp_path)
    assert machine.source == "the machine's RAM"
    lay_out(tmp_path, "4:memory:/", V1.format(top="/"), {"memory/memory.limit_in_bytes": UNLIMITED_V1})
    assert process_limit(1, root=tmp_path) == machine
    lay_out(tmp_path, "0::/a", V2.format(top="/other"), {"memory.max": MIB})
    assert process_limit(1, root=tmp_path) == machine


def test_workers_share_a_cgroup_or_a_stated_figure_but_not_a_ulimit(tmp_path, rlimits):
    lay_out(tmp_path, "0::/", V2.format(top="/"), {"memory.max": 90 * MIB})
    assert process_limit(3, root=tmp_path).size_bytes == 30 * MIB
    assert process_limit(3, 120 * MIB, tmp_path).size_bytes == 40 * MIB
    rlimits[resource.RLIMIT_DATA] = 20 * MIB
    assert process_limit(3, root=tmp_path) == process_limit(3, 120 * MIB, tmp_path) == (20 * MIB, "ulimit -d")


def test_mapped_files_take_from_the_address_space(tmp_path, rlimits):
    lay_out(tmp_path, "", "", {})
    (tmp_path / "proc/self/status").write_text("VmSize:\t   61440 kB\nVmData:\t   10240 kB\n")
    rlimits[resource.RLIMIT_AS] = 80 * MIB
    assert process_limit(1, root=tmp_path).size_bytes == 30 * MIB
    assert process_limit(1, root=tmp_path, map_bytes=40 * MIB).size_bytes == 30 * MIB
    rlimits[resource.RLIMIT_AS] = 130 * MIB
    assert process_limit(1, root=tmp_path, map_bytes=70 * MIB).size_bytes == 10 * MIB
