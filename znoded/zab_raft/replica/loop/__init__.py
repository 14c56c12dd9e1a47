"""The replica's main loop: feeds proposals and reads to the Raft core, and processes each Ready that comes out.

A write passes `throttle.py` (paced by `backpressure.py`) and stays in `own_proposals.py` until it is applied.
`proposals.py` forwards it to the leader, where `group_commit.py` batches it. `log_writer.py` stores the entry, and
`applier.py` applies it once it is committed. Linearizable reads wait in `read_barrier.py`. Begin with `ready_loop.py`.
"""
