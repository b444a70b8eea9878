machine secrets 10.0.0.2
machine a 10.0.0.3
machine b 10.0.0.4
machine c 10.0.0.5
up() {
	{{compose "secrets" "command"}}
	pids=()
	{{compose "a" "command"}} &
	pids+=($!)
	{{compose "b" "command"}} &
	pids+=($!)
	{{compose "c" "command"}} &
	pids+=($!)
	await has_metric 'copycat_nodes_alive 3' curl -fsS a:8080/metrics
	await {{compose "a" "healthcheck"}}
	await {{compose "b" "healthcheck"}}
	await {{compose "c" "healthcheck"}}
}
up
await copycat restore -verify volumes/archive
stop "${pids[@]}"
up
