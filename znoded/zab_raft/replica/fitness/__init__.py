"""Decides which members are healthy ("fit") enough to lead and to serve clients.

`meter.py` measures this member, and `report.py` encodes the result. `fitness.py` exchanges these reports with the
other members, grades them with `ranking.py`, and filters out brief changes. Begin with `ranking.py`.
"""
