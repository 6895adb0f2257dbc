# shellcheck shell=bash
# A system that needs `quorate system start`. Its members are FAKES.

start_daemons() {
    add_sinks
    start_coordinators
    start_agents 1 2 3
}

deploy_fakes
eventually voters 1 2 3
eventually quorate system start --wait
eventually is_serving
sent 'length == 0'
echo passed
