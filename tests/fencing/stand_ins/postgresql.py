"""A stand-in for PostgreSQL behind psycopg."""

import re

from tests.fencing.stand_ins.engine import Connection, DatabaseError, Server


class PostgreSQL(Server):
    def __init__(self):
        super().__init__()
        self.sqlite.create_function("decode", 2, lambda text, form: {"hex": bytes.fromhex}[form](text))
        self.sqlite.create_function("convert_from", 2, bytes.decode)

    def connect(self, **options):
        return Session(self, **options)


class Session(Connection):
    """In a pipeline, an error arrives with the next rows, and the statements behind it owe a result too."""

    def __init__(self, server, autocommit=False, isolation="READ COMMITTED", is_pipelined=False):
        super().__init__(server, autocommit)
        self.isolation, self._is_pipelined = isolation, is_pipelined
        self._errors = []

    def run(self, statement, parameters=()):
        assert statement.isascii(), "its meaning depends on client_encoding"
        assert "\\" not in statement, "its meaning depends on standard_conforming_strings"
        try:
            return None if self._errors else self._run(statement.replace(" public.", " "), parameters)
        except DatabaseError as error:
            self.transaction.is_aborted = True
            if not self._is_pipelined:
                raise
            self._errors = [error, DatabaseError("", "pipeline aborted")]
            return None
        finally:
            if not self.is_in_block:
                self.end(commits=not self.transaction.is_aborted)

    def fetch(self, rows):
        if self._errors:
            raise self._errors.pop(0)
        return super().fetch(rows)

    def refuse_newer_row(self):
        raise DatabaseError("40001", "could not serialize access due to concurrent update")

    def _run(self, statement, parameters):
        transaction, words = self.transaction, statement.split()
        if transaction.is_aborted and statement not in ("COMMIT", "ROLLBACK"):
            raise DatabaseError("25P02", "current transaction is aborted")
        if "SAVEPOINT" in words and not self.is_in_block:
            raise DatabaseError("25P01", "SAVEPOINT can only be used in transaction blocks")
        match words:
            case ["COMMIT" | "ROLLBACK" as word]:
                self.end(commits=word == "COMMIT" and not transaction.is_aborted)
            case ["BEGIN"]:
                self.is_in_block = True
            case ["SAVEPOINT", name]:
                transaction.savepoints[name] = True
            case ["RELEASE", "SAVEPOINT", name]:
                if not transaction.savepoints.pop(name, False):
                    raise DatabaseError("3B001", f'savepoint "{name}" does not exist')
            case ["DO" | "CREATE", *_]:
                self._create(statement)
            case _:
                self.take_snapshot()
                statement = re.sub(r"'(\d+)' = ", r"\1 = ", statement).replace(' COLLATE "default"', "")
                texts = [str(each).lower() if isinstance(each, bool) else str(each) for each in parameters]
                return self.query(statement.replace("%s", "?"), texts)
        return None

    def _create(self, statement):
        is_optional, table, columns = re.search(r"CREATE TABLE (IF NOT EXISTS )?(\w+) \((.*)\)", statement).groups()
        error = "unique_violation" if self.wait_for(table) else None if is_optional else "duplicate_table"
        if table not in self.server.rows:
            self.server.create_table(table, columns)
        elif error and not re.search(f"EXCEPTION WHEN .*{error}.* THEN NULL", statement):
            raise DatabaseError("", error)
