---
# A part of deploy.yml: takes one step of the plan.
- name: Installer - {{ step.title }}
  ansible.builtin.command:
    cmd: "{{ installer }} {{ step.options[inventory_hostname] | map('quote') | join(' ') }}"
    chdir: "{{ folder }}"
    stdin: "{{ lookup('file', identity) if '--identity=/dev/stdin' in step.options[inventory_hostname] else omit }}"
  when: inventory_hostname in step.options
  changed_when: step.changes

- name: Cluster - {{ step.title }}
  ansible.builtin.command:
    cmd: znoded rollout step {{ playbook_dir | quote }}
    stdin: "{{ step.input | to_json }}"
  when: step.options == {}
  delegate_to: localhost
  become: false
  run_once: true
  register: taken
  until: taken.rc == 0
  retries: "{{ patience if step.is_wait else 10 }}"
  delay: 1
  changed_when: step.changes
