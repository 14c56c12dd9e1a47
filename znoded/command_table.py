"""Names the subcommands of `cli` and `deploy`, and says where each is defined and what it does."""

#: The subcommands, in `--help` order. Each is imported only when it runs, which keeps startup fast.
COMMANDS_BY_TASK = {
    "Run servers": {
        "serve": "znoded.cli.server.serve:serve",
        "proxy": "znoded.cli.server.serve:proxy",
        "init": "znoded.deploy.init.init:init",
        "rollout": "znoded.deploy.rollout.rollout:rollout",
        "check-config": "znoded.cli.server.check_config:check_config",
        "certs": "znoded.deploy.init.certs:certs",
        "pre-stop": "znoded.cli.cluster.pre_stop:pre_stop",
    },
    "Read znodes": {
        "ls": "znoded.cli.znodes.reading:ls",
        "tree": "znoded.cli.znodes.reading:tree_",
        "get": "znoded.cli.znodes.reading:get",
        "stat": "znoded.cli.znodes.reading:stat",
        "find": "znoded.cli.znodes.find:find",
        "du": "znoded.cli.znodes.du:du",
        "watch": "znoded.cli.znodes.watch:watch",
    },
    "Change znodes": {
        "create": "znoded.cli.znodes.writing:create",
        "set": "znoded.cli.znodes.writing:set_",
        "edit": "znoded.cli.znodes.edit:edit",
        "cp": "znoded.cli.znodes.copying:cp",
        "mv": "znoded.cli.znodes.copying:mv",
        "rm": "znoded.cli.znodes.removal:rm",
        "acl": "znoded.cli.znodes.acl:acl",
        "apply": "znoded.cli.znodes.apply:apply",
    },
    "Use locks and sessions": {
        "lock": "znoded.cli.lock.lock:lock",
        "locks": "znoded.cli.lock.locks:locks",
        "sessions": "znoded.cli.cluster.sessions:sessions",
        "expire-session": "znoded.cli.cluster.sessions:expire_session",
    },
    "Check a cluster": {
        "status": "znoded.cli.cluster.status:status",
        "whoami": "znoded.cli.cluster.whoami:whoami",
        "top": "znoded.cli.cluster.top:top",
        "alarms": "znoded.cli.cluster.alarms:alarms",
        "drill": "znoded.cli.cluster.drill:drill",
    },
    "Manage a cluster": {
        "members": "znoded.cli.cluster.members:members",
        "transfer-leader": "znoded.cli.cluster.transfer_leader:transfer_leader",
        "rebalance": "znoded.cli.cluster.rebalance:rebalance",
        "tenant": "znoded.cli.tenants.tenant:tenant",
    },
    "Back up, undo and recover": {
        "history": "znoded.cli.history.history:history",
        "revert": "znoded.cli.history.revert:revert",
        "dump": "znoded.cli.znodes.dump:dump",
        "load": "znoded.cli.znodes.load:load",
        "backup": "znoded.cli.backup.backup:backup",
        "restore": "znoded.cli.backup.restore:restore",
        "recover": "znoded.cli.backup.recover:recover",
    },
    "Move from and to ZooKeeper": {
        "migrate": "znoded.cli.migrate.migrate:migrate",
        "import": "znoded.cli.migrate.import_:import_",
        "export": "znoded.cli.migrate.export:export",
    },
}
SUBCOMMANDS = {name: target for commands in COMMANDS_BY_TASK.values() for name, target in commands.items()}
#: The subcommands that run a server or open its files. They cannot be imported on Windows.
SERVER_COMMANDS = ("check-config", "export", "import", "proxy", "recover", "restore", "serve")
#: The first sentence of each subcommand's docstring, so that `--help` and completion import no subcommand.
SUMMARIES = {
    "serve": "Run a server, or a local cluster, until Ctrl-C.",
    "proxy": "Run a proxy, which serves clients from a copy of a cluster's tree in memory.",
    "init": "Write the files of a production cluster, with mutual TLS, a superuser and backups.",
    "rollout": "Plan a roll-out for the playbook deploy.yml.",
    "check-config": "Say whether a configuration is usable, where it would listen and what protects each port.",
    "certs": "Make, renew or revoke the certificates of members, proxies and clients.",
    "pre-stop": "In a pod of a StatefulSet: wait until its member can stop without the loss of the quorum.",
    "ls": "List the children of a znode.",
    "tree": "Show a subtree.",
    "get": "Print the value of a znode.",
    "stat": "Show the revisions, times, versions and owner of a znode.",
    "find": "Find znodes by name, value, kind or age.",
    "du": "Show znodes, bytes and ephemerals per child, largest first.",
    "watch": "Print the state of a znode, then each change of it and of its list of children.",
    "create": "Create a znode and print its path.",
    "set": "Replace the value of a znode.",
    "edit": "Change a value in $VISUAL or $EDITOR.",
    "cp": "Copy a znode or a subtree, with values and ACLs.",
    "mv": "Move a subtree in one transaction, with values and ACLs.",
    "rm": "Delete znodes, or with -r subtrees.",
    "acl": "Show the ACL of a znode, or replace it by the given entries, such as world:anyone:r auth::cdrwa.",
    "apply": "Make a subtree equal to a directory of files or to a dump.",
    "lock": "Run a command while holding a lock, with the fencing token in ZNODED_TOKEN.",
    "locks": (
        "Show the locks and elections of Kazoo, Curator and znoded in a subtree: holder, token, since when, waiters."
    ),
    "sessions": "List the sessions of the cluster; or show one SESSION, and why it ended if it has.",
    "expire-session": "Expire a SESSION (0x...), which frees its locks.",
    "status": "Show the leader, fault tolerance, members and proxies.",
    "whoami": "Show the cluster, and your identities and roles as the server sees them.",
    "top": "Show the busiest paths and clients of the cluster, at and below PATH.",
    "alarms": "List and clear the alarms about members and proxies whose state diverged, and compare such a state.",
    "drill": (
        "Rehearse a failover with real sessions and locks, and report the write gap and whether a session expired."
    ),
    "members": "Show the members of a cluster and their lag.",
    "transfer-leader": "Make MEMBER the leader; by default the most current other voter.",
    "rebalance": "Spread client connections gradually over the members.",
    "tenant": "Manage tenants: top-level znodes with roles, quotas and rates.",
    "history": "Show the changes of a znode, newest first, even if it has been deleted.",
    "revert": "Put a subtree back as it was, from the history or from a backup.",
    "dump": "Write a subtree as JSON, for `znoded load`.",
    "load": "Create the znodes of a dump, with its root at PATH.",
    "backup": "Save a verified backup of a running cluster to FILE (- for standard output).",
    "restore": "Make a data directory from a backup.",
    "recover": (
        "After quorum loss or damage: report on a stopped server's data, or start a new cluster from that data alone."
    ),
    "migrate": "Take over from a running ZooKeeper ensemble, keeping its sessions and locks.",
    "import": "Import the data of a stopped ZooKeeper 3.4 to 3.9: znodes, ACLs, quotas and sessions.",
    "export": "Write OUT_DIR, a dataDir that ZooKeeper 3.8 and 3.9 start from.",
}
