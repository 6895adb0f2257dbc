# shellcheck shell=bash
# A rehearsal of the FAKE store, whose step looks for this test's own servers, processes and files.

perl -MIO::Socket::UNIX -e '$server = IO::Socket::UNIX->new(Local => "manager.sock", Listen => 9); 1 while $server->accept' &
PIDS['manager']=$!
mkdir settings
echo real > settings/members
cat > reaches << END
#!/bin/sh
cd '$PWD'
perl -MIO::Socket::UNIX -e 'exit !IO::Socket::UNIX->new("manager.sock")' && echo socket
store ping 127.0.0.1 $(port 1) && echo member
store ping 127.0.0.1 $(port 2) && echo peer
grep -qs 'manager[.]sock' /proc/${PIDS['manager']}/cmdline && echo process
exit 0
END
chmod +x reaches
describe << END
before = '''
reached=\$(reaches) && test -z "\$reached" || { echo "it reached: \$reached" >&2; exit 1; }
echo rehearsed >> {data}/log && echo rehearsed > $PWD/settings/members'''
arguments = ["--single-member"]

[directories]
writable = "echo $PWD/settings"
END
found
put 1 one
rehearse() { quorate drill recovery --config "$(config 1)"; }
finds() {
    eventually holds "any(.findings[]; .subject == \"agent/n1\" and .result == \"$1\" and (.message | test(\"$2\")))" doctor
}
real_files() { cat "$(data 1)"/{log,voters} settings/members; pid_of 1; }

finds warning 'not tried: no recovery'
# Outside the sandbox, the same step reaches all four.
[ "$(reaches | xargs)" = 'socket member peer process' ]
before=$(real_files)
says 'passed: .* position 3' rehearse
[ "$(real_files)" = "$before" ]
[ -z "$(find prod -name '.rehearsal-*')" ]
finds passed 'the rehearsal of .* passed'

# A step refuses to run on the real data.
QUORATE_REHEARSAL_STEP='{"Before":{"words":[],"environment":{},"directory":"/"}}' \
    says 'only in the sandbox' quorate drill recovery --step --config "$(config 1)"

# Where no sandbox can be built, nothing runs.
mkdir broken
printf '#!/bin/sh\necho no namespaces >&2; exit 1\n' > broken/unshare
chmod +x broken/unshare
PATH=$PWD/broken:$PATH exits 1 rehearse
has 'not tried: cannot build the sandbox: no namespaces'

echo '# edited' >> prod/agent-n1/system-file.toml
finds warning 'system-file.toml has changed'

# The agent cannot write the settings, as under its unit, although the caller can.
kill_daemon prod/agent-n1
exits 1 rehearse
has 'does not answer'
start_behind "$(config 1)" unshare --mount sh -c 'mount --bind -o ro settings settings && exec "$@"' sh
finds warning 'cannot write .*/settings'
exits 3 rehearse
has 'before ended with .*Read-only file system'
finds failed 'Read-only file system'
[ "$(real_files)" = "$before" ]
echo passed
