"""Name the empty files by which the installer tells a member whether it may bootstrap an empty cluster.

The installer carries this module, so it imports nothing of znoded.

Releases 0.6 and 0.7 start as if these files were not there, and remove none. But their `znoded restore` takes a data
directory with a mark for not empty, so remove the marks before it.
"""

#: Relative to the directory of the configuration file. The member was installed, so having no data may mean a loss.
DEPLOYED_RECORD = "installed/deployed"
#: In the data directory, until the member is in a cluster. It is newly installed and has had no data to lose.
FIRST_START = "first-start"
#: In the data directory, until the member is in a cluster. The operator asked for an empty tree.
BOOTSTRAP = "bootstrap"
