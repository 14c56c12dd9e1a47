# The checks of `make lint`, with the same tools from .venv. `make hooks` installs them.
default_install_hook_types: [pre-commit, pre-push]
default_stages: [pre-commit]
repos:
  - repo: local
    hooks:
      - id: ruff-check
        name: ruff check
        entry: .venv/bin/ruff check --force-exclude
        language: system
        types: [python]
      - id: ruff-format
        name: ruff format
        entry: .venv/bin/ruff format --force-exclude
        language: system
        types_or: [python, markdown]
      - id: mypy
        name: mypy --strict
        entry: .venv/bin/mypy --strict
        language: system
        files: ^znoded/.*\.py$
        pass_filenames: false
        stages: [pre-push]
