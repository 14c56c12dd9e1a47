"""Opens, resumes, tracks and expires client sessions.

`new_sessions.py` and `resumes.py` pace connecting clients. `live.py` records each session's last contact, `leases.py`
reports it to the leader, and `expiry.py` expires silent sessions there. Start at `leases.py`, for the safety argument.
"""
