"""An inventory is read as Ansible reads it, however it is laid out."""

import pytest

from znoded.deploy.init.inventory import BadInventory, Inventory, parse_inventory


@pytest.mark.parametrize(
    ("text", "hosts"),
    [
        ("members: {hosts: {member-1: {peer: 'c:1', address: 'b:1', ansible_host: a, x: d}}}", ["a", "b", "c"]),
        ("members: {hosts: {member-1: {ansible_host: '2001:db8::1:5'}}}", ["2001:db8::1:5"]),
        ("members: {hosts: {member-1: {ansible_host: '[::1]', address: '[::1:5]:2281'}}}", ["::1", "::1:5"]),
        ("members: {hosts: {member-1: {ansible_host: 1:2:3:4:5:6:7:8}}}", ["1:2:3:4:5:6:7:8"]),
        ("members: {hosts: {member-11: {ansible_host: a}, member-1: , old-member-1: {peer: 'a:1'}}}", []),
        ("members: {hosts: {'member-1:2222': {ansible_host: a}}}", ["a"]),
        ("members: {hosts: {member-1: }, vars: {old: {hosts: {member-1: {ansible_host: a}}}}}", []),
        ("all: {children: {eu: {children: {members: {hosts: {member-1: {ansible_host: a}}}}}}}", ["a"]),
        ("x: {hosts: {member-1: {ansible_host: a, peer: c}}}\ny: {hosts: {member-1: {ansible_host: b}}}", ["b", "c"]),
        ("all: {vars: {x: &x {ansible_host: a, peer: b}}, hosts: {member-1: {<<: *x, peer: c}}}", ["a", "c"]),
        ("all: {hosts: {member-1: {ansible_host: !unsafe a, peer: [b], password: !vault '6162'}}}", ["a"]),
        ("---\r\nall:\r\n  hosts:\r\n    member-1:  # was b\r\n      ansible_host: >\r\n        a\r\n", ["a"]),
    ],
)
def test_an_entry_has_the_hosts_of_its_own_generated_variables(text, hosts):
    assert parse_inventory(text).hosts_of("member-1") == hosts


@pytest.mark.parametrize("text", ["", "# moved to hosts.ini\n", "---\n", "all:", "all: {hosts: member-1, vars: }"])
def test_an_inventory_may_have_no_variables(text):
    assert parse_inventory(text) == Inventory()


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("$ANSIBLE_VAULT;1.1;AES256\n61", "encrypted"),
        ("\0GITCRYPT\0", "not valid YAML"),
        ("all: {}\n<<<<<<< HEAD\nall: {}", "not valid YAML at line"),
        ("[members]\nmember-1 ansible_host=a", "not valid YAML"),
        ("member-1 ansible_host=a", "it is not a YAML mapping"),
        ("members: ENC[AES256_GCM,data:6162]", "members is not"),
        ("members: {hosts: [{member-1: {ansible_host: a}}]}", "hosts is not"),
        ("members: {hosts: {member-1: ansible_host=a}}", "member-1 is not"),
        ("a: &a {children: {a: *a}}", "contains itself"),
    ],
)
def test_other_text_is_refused(text, cause):
    with pytest.raises(BadInventory, match=cause):
        parse_inventory(text)
