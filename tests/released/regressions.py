"""The programs that the checkout is known to break. The change that fixes one deletes its row."""

#: The message of the assertion that fails. Any other failure fails the test, and so does a success.
REGRESSIONS: dict[str, str] = {}
