"""`znoded rollout`: the commands that the Ansible playbook runs on the operator's machine to deploy a cluster.

Start at `rollout.py`, which defines the commands. `targets.py` reads what to install from the cluster's directory, and
`survey.py` queries the running servers. `playbook_plan.py` passes both to `znoded.deploy.planner`, and formats its
steps for the playbook. `local_steps.py` runs the steps that do not run on a server.
"""
