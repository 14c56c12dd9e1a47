"""Puts znoded on machines and into containers.

`init` writes a cluster's directory, with one bundle for each machine. `installer` installs a bundle. The playbook runs
the commands of `rollout`, which get their steps from `planner`. `container` is the image's entry point.
"""
