- name: Create the folder of the settings
  ansible.builtin.file:
    path: /etc/quorate
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Copy the deployment's file
  ansible.builtin.copy:
    src: "{{ quorate_file }}"
    dest: /etc/quorate/quorate.toml
    owner: root
    group: root
    mode: "0644"
  register: quorate_copy

# In check mode the host still has the earlier file, so a changed one has nothing to ask about.
- name: Make the host match the file
  ansible.builtin.command:
    argv: "{{ ['quorate', 'up', '/etc/quorate/quorate.toml', '--output=json', '--dry-run' if ansible_check_mode else '--no-wait'] + (['--host', quorate_host] if quorate_host else []) }}"
  when: not (ansible_check_mode and quorate_copy is changed)
  check_mode: false
  register: quorate_up
  changed_when: quorate_up.rc == 0 and (quorate_up.stdout | from_json).changed

- name: Show what the host waits for
  ansible.builtin.debug:
    msg: "{{ quorate_up.stdout | from_json | dict2items | selectattr('key', 'in', ['waitingFor', 'fingerprint']) | items2dict }}"
  when: quorate_up is not skipped and (quorate_up.stdout | from_json).waiting
