"""The names of the marker files by which the installer tells a member whether it may bootstrap an empty cluster.

The installer embeds this module, so it imports nothing from znoded.
"""

#: Marks a member as installed, so missing data may mean data loss. Relative to the configuration file's directory.
DEPLOYED_RECORD = "installed/deployed"
#: Marks a newly installed member, which has never had data. In the data directory until the member is in a cluster.
FIRST_START = "first-start"
#: Marks that the operator asked for an empty tree. In the data directory until the member is in a cluster.
BOOTSTRAP = "bootstrap"
