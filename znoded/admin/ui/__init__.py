"""The web page: its files, and the read-only JSON behind it. It works while the API listener is off."""
