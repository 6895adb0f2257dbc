# The deployment's file, on the machine that runs Ansible.
quorate_file: quorate.toml
# The host's name in that file. If it is empty, the host's address selects it.
quorate_host: ""
