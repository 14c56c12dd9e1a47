site_name: znoded
site_dir: build/site
use_directory_urls: false
strict: true
hooks: [docs/site_links.py]
exclude_docs: |
  *.py
  __pycache__/
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
theme:
  name: material
  font: false
  features: [content.code.copy, navigation.footer, search.highlight]
markdown_extensions:
  - pymdownx.superfences
  - toc:
      permalink: true
      # The same anchors as on GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
nav:
  - Start:
      - index.md
      - tutorial.md
      - comparison.md
      - guarantees.md
      - platforms.md
  - Build an application:
      - fencing.md
      - service-discovery.md
      - testing.md
      - usage-policy.md
      - sessions.md
      - history.md
  - Leave ZooKeeper:
      - migration.md
      - zoo-cfg.md
      - compatibility.md
  - Set up a cluster:
      - cells.md
      - operations.md
      - deployment.md
      - containers.md
      - kubernetes.md
  - Secure it:
      - security.md
      - peer-certificates.md
      - kerberos.md
      - tenants.md
  - Maintain it:
      - resizing.md
      - upgrades.md
      - backup-and-restore.md
      - scheduled-backups.md
      - failover-drill.md
  - Scale it:
      - scaling.md
      - workers.md
      - proxies.md
      - several-cells.md
      - moving-tenants.md
  - Monitor it:
      - monitoring.md
      - web-page.md
      - logging.md
  - Fix it:
      - incidents.md
      - troubleshooting.md
      - runbooks.md
      - network-faults.md
      - disk-failures.md
      - healing.md
      - disaster-recovery.md
  - Look it up:
      - command-line.md
      - python.md
      - api.md
      - configuration.md
      - limits.md
      - metrics.md
      - consistency-checks.md
      - performance.md
      - public-api.md
      - glossary.md
  - Contribute:
      - architecture.md
      - raft.md
      - protocol.md
