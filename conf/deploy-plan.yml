---
# A part of deploy.yml: collects the facts, has `znoded rollout` plan the steps, and takes them.
- name: Forget earlier facts, so that the plan refuses a machine that fails from here on
  ansible.builtin.set_fact: {report: {}, asked_at: "{{ now().timestamp() }}"}

- name: Give each machine its bundle
  when: targets.is_preview | default(true)
  block:
    - name: Pack the bundles
      ansible.builtin.command: >-
        znoded rollout pack {{ playbook_dir | quote }} {{ run.version }}
        {{ '--before-edit' if run.is_before_edit else '' }}
      delegate_to: localhost
      become: false
      run_once: true
      changed_when: false
      failed_when: false
      no_log: true  # they have the servers' keys
      register: packed
    - name: Show what the edit changes in the directory
      ansible.builtin.debug: {msg: "{{ packed.stderr_lines }}"}
      run_once: true
      failed_when: packed.rc != 0
    - name: Copy the bundle
      ansible.builtin.shell:
        cmd: base64 -d >bundle.tgz && tar -xzmof bundle.tgz
        chdir: "{{ folder }}"
        stdin: "{{ (packed.stdout | from_json).bundles[inventory_hostname] }}"
      when: has_folder
      changed_when: false
      no_log: true
    - name: Keep the list of servers
      ansible.builtin.set_fact: {targets: "{{ (packed.stdout | from_json).targets }}"}

- name: Collect the facts, once any other roll-out has ended
  ansible.builtin.command:
    cmd: >-
      {{ installer }} --report {{ '--dry-run' if ansible_check_mode else '' }}
      {{ '--program=' ~ run.program if run.program else '' }}
      {{ '--restore=' ~ staged_backup | quote if backup and 'members' in group_names and not is_deleted else '' }}
    chdir: "{{ folder }}"
  when: has_folder
  changed_when: false
  register: report

- name: Ask the members outside the limit for their claims. The plan refuses if too few answer
  ansible.builtin.script:
    cmd: >-
      {{ run.installers[item] | quote }} --run={{ run.id }} --peek {{ '--dry-run' if ansible_check_mode else '' }}
      --waited={{ now().timestamp() - asked_at | float }}
    executable: sh
  loop: "{{ outside if ansible_play_hosts_all | select('match', 'member-') | list else [] }}"
  delegate_to: "{{ item }}"
  run_once: true
  timeout: 90
  ignore_unreachable: true
  ignore_errors: true
  changed_when: false
  register: peeked

- name: Plan
  ansible.builtin.command:
    cmd: znoded rollout plan {{ playbook_dir | quote }}
    stdin: "{{ request | to_json }}"
  vars:
    request:
      run: "{{ run.id }}"
      round: "{{ plan.round | default(0) + 1 }}"
      targets: "{{ targets }}"
      selected: "{{ ansible_play_hosts_all }}"
      reports: "{{ ansible_play_hosts_all | map('extract', hostvars) | map(attribute='report.stdout', default='') }}"
      profile: "{{ run.profile }}"
      program: "{{ run.program }}"
      restore: "{{ staged_backup }}"
      has_identity: "{{ identity is defined }}"
      bootstrap: "{{ bootstrap | default(false) | bool }}"
      force: "{{ force | default(false) | bool }}"
      peeks: "{{ peeked.results | default([]) | map(attribute='stdout', default='') }}"
  delegate_to: localhost
  become: false
  run_once: true
  changed_when: false
  register: planned

- name: Keep the plan
  ansible.builtin.set_fact: {plan: "{{ planned.stdout | from_json }}"}
  run_once: true

- name: Show the plan
  ansible.builtin.debug: {msg: "{{ plan.text }}"}
  run_once: true

- name: Take the steps
  ansible.builtin.include_tasks: deploy-step.yml
  loop: "{{ [] if ansible_check_mode else plan.steps }}"
  loop_control: {loop_var: step, label: "{{ step.title }}"}

- name: Go on with new facts
  ansible.builtin.include_tasks: deploy-plan.yml
  when: not (plan.is_last or ansible_check_mode)
