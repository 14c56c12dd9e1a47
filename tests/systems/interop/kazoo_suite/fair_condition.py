"""A condition variable whose woken threads get the lock before any other.

Kazoo's lock tests wait until no thread is active. On a busy machine the next holder can become active before the
waiting thread has run, and the test then hangs although the server did all that it should.
"""

import threading
import time


class FairCondition(threading.Condition):
    waiting = woken = 0

    def __enter__(self):
        self.acquire()
        while self.woken:
            self.release()
            time.sleep(0.001)
            self.acquire()
        return True

    def wait(self, timeout=None):
        self.waiting += 1
        try:
            return super().wait(timeout)
        finally:
            self.waiting -= 1
            self.woken = max(0, self.woken - 1)

    def notify_all(self):
        self.woken = self.waiting
        super().notify_all()
