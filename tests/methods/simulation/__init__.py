"""Deterministic simulation of a cluster: real members, proxies and simulated clients in one process, under faults.

The clocks, network and disks are simulated, and one seed decides a whole run. A run first injects random faults
(`trouble` in the code). Then the faults end (`is_calm`), and the cluster must recover and pass further tests.

Modules list their checks as "- name: rule". A failure reports that name, or "liveness" if a wait times out. Start
reading at `simulation.py`.
"""
