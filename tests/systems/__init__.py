"""Other people's clients, programs and systems, used with znoded."""
