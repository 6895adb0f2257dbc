"""A FAKE replicated system that needs one member to start alone, and its `exec` adapter.

A member's data is the file `log` in its directory, one write a line. A member that starts normally
refuses writes until it finds one that serves, whose data then replaces its own.

    fake.py member DIRECTORY PORT ALL_PORTS [--alone]
    fake.py adapter DIRECTORY PORT
    fake.py ask PORT REQUEST
"""
import json
import os
import socket
import sys


def ask(port, request):
    try:
        with socket.create_connection(('127.0.0.1', int(port)), timeout=3) as peer:
            peer.sendall(request.encode() + b'\n')
            return json.loads(peer.makefile().readline())
    except (OSError, ValueError):
        return None


def stored(directory):
    try:
        with open(f'{directory}/log') as log:
            return log.read().split()
    except FileNotFoundError:
        return []


def member(directory, port, ports, *flags):
    if os.path.exists(f'{directory}.broken'):
        sys.exit('this member is broken')
    others = [other for other in ports.split(',') if other != port]

    def store(lines):
        with open(f'{directory}/log', 'w') as log:
            log.write(''.join(f'{line}\n' for line in lines))

    marker, serves = f'{directory}/../{port}.serves', '--alone' in flags
    if os.path.exists(marker):
        os.remove(marker)
    if serves:
        store(stored(directory) or ['founded'])
    listener = socket.create_server(('127.0.0.1', int(port)))
    listener.settimeout(0.3)
    while True:
        # A marker says who serves, so that two waiting members never wait for each other's answer.
        for other in [] if serves else others:
            if os.path.exists(f'{directory}/../{other}.serves') and (state := ask(other, 'state')) and state['serves']:
                store(state['log'])
                serves = True
                break
        if serves:
            open(marker, 'w').close()
        try:
            client = listener.accept()[0]
            verb, *keys = client.makefile().readline().split() or ['']
            if verb in ('write', 'copy') and serves:
                store(stored(directory) + keys)
            for other in others if verb == 'write' and serves else []:
                ask(other, f'copy {keys[0]}')
            client.sendall(json.dumps({'serves': serves, 'log': stored(directory)}).encode() + b'\n')
            client.close()
        except OSError:
            pass


def adapter(directory, port):
    call, state = json.load(sys.stdin)['call'], ask(port, 'state')
    serves, position = bool(state and state['serves']), len(stored(directory))
    witness = {'serves': str(serves)}
    if call == 'read' and not state:
        sys.exit('it does not answer')
    print(json.dumps({
        'read': {'participating': serves, 'serving': serves, 'position': position},
        'read_disk': {'position': position},
        'probe': {'signals': witness},
        'prepare': {'witness': witness, 'changes': ['serves'], 'position': position, 'preconditions': [
            {'name': 'down', 'held': not serves, 'fact': f'serves: {serves}', 'outage': True}]},
        'verify': {'effect': 'effective' if serves else 'ineffective', 'witness': witness},
    }[call]))


if sys.argv[1] == 'ask':
    print(json.dumps(ask(*sys.argv[2:])))
else:
    {'member': member, 'adapter': adapter}[sys.argv[1]](*sys.argv[2:])
