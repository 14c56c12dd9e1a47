---
# A part of deploy.yml: takes one step of the plan.
- name: Installer - {{ step.title }}
  ansible.builtin.command:
    cmd: "{{ installer }} {{ step.options[inventory_hostname] | map('quote') | join(' ') }}"
    chdir: "{{ folder }}"
    stdin: "{{ lookup('file', identity) if '--identity=/dev/stdin' in step.options[inventory_hostname] else omit }}"
  when: inventory_hostname in step.options
  changed_when: step.changes
  register: installed

- name: Outside the limit - {{ step.title }}
  ansible.builtin.script:
    cmd: "{{ run.installers[item.key] | quote }} --run={{ run.id }} {{ item.value | quote }}"
    executable: sh
  loop: "{{ step.outside | dict2items }}"
  loop_control: {label: "{{ item.key }}"}
  delegate_to: "{{ item.key }}"
  run_once: true
  timeout: 90
  ignore_unreachable: true
  ignore_errors: true
  changed_when: false
  register: claimed

# any_errors_fatal would also stop for a deleted machine, and in ansible-core 2.14 not in a block with `always`.
- name: Stop if that has failed on any machine
  ansible.builtin.fail: {msg: "Could not {{ step.title }}."}
  vars: {results: "{{ step.options | map('extract', hostvars, 'installed') | list + claimed.results | default([]) }}"}
  when: results | map(attribute='rc', default=1) | select | list != []
  run_once: true

- name: Cluster - {{ step.title }}
  ansible.builtin.command:
    cmd: znoded rollout step {{ playbook_dir | quote }}
    stdin: "{{ step.input | to_json }}"
  when: step.options == {} and step.outside == {}
  delegate_to: localhost
  become: false
  run_once: true
  register: taken
  until: taken.rc == 0
  retries: "{{ patience if step.is_wait else 10 }}"
  delay: 1
  changed_when: step.changes
