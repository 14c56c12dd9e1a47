site_name: znoded
site_dir: build/site
use_directory_urls: false
strict: true
hooks: [docs/site_links.py]
exclude_docs: |
  *.py
  __pycache__/
# The pages at the paths that release 0.4 prints.
not_in_nav: |
  /*.md
  !/index.md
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
      - start/tutorial.md
      - start/comparison.md
      - reference/guarantees.md
      - start/platforms.md
  - Build an application:
      - develop/fencing.md
      - develop/service-discovery.md
      - develop/testing.md
      - develop/usage-policy.md
      - develop/sessions.md
      - develop/history.md
  - Leave ZooKeeper:
      - migrate/live.md
      - reference/zoo-cfg.md
      - reference/compatibility.md
  - Set up a cluster:
      - operate/cluster.md
      - operate/running.md
      - operate/systemd.md
      - operate/containers.md
      - operate/kubernetes.md
  - Secure it:
      - operate/security.md
      - operate/peer-certificates.md
      - operate/kerberos.md
      - operate/tenants.md
  - Maintain it:
      - operate/resizing.md
      - operate/upgrades.md
      - operate/backup-and-restore.md
      - operate/scheduled-backups.md
      - operate/failover-drill.md
  - Scale it:
      - operate/scaling.md
      - operate/workers.md
      - operate/proxies.md
      - operate/several-cells.md
      - operate/moving-tenants.md
  - Monitor it:
      - operate/monitoring.md
      - operate/web-page.md
      - operate/logging.md
  - Fix it:
      - operate/incidents.md
      - reference/troubleshooting.md
      - reference/runbooks.md
      - operate/network-faults.md
      - operate/disk-failures.md
      - operate/healing.md
      - operate/disaster-recovery.md
  - Look it up:
      - reference/command-line.md
      - reference/python.md
      - reference/http-api.md
      - reference/configuration.md
      - reference/limits.md
      - reference/metrics.md
      - reference/admin-routes.md
      - reference/authentication.md
      - reference/membership.md
      - reference/tenant-policies.md
      - reference/backups.md
      - reference/container-image.md
      - reference/process.md
      - reference/log-events.md
      - reference/upgrade-notes.md
      - internals/consistency-checks.md
      - reference/performance.md
      - reference/public-api.md
      - reference/glossary.md
  - Contribute:
      - internals/architecture.md
      - internals/raft.md
      - internals/protocol.md
