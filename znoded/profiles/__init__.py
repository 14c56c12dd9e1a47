"""Connection profiles, which the commands and the libraries share.

`file.py` reads one, `logins.py` and `tls_settings.py` interpret its keys, and `profile.py` is what a library takes.
"""
