# ansible-playbook -i INVENTORY -e quorate_file="$PWD/quorate.toml" quorate.yml
- name: Make each host match the deployment's file
  hosts: all
  become: true
  gather_facts: false
  roles:
    - quorate
