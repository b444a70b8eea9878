package main

import (
	"context"
	"fmt"
	"slices"
)

// command is one row of the usage text. run defines its flags, calls explain, and parses args before
// it does anything else, so that help and completion can call it with -h.
type command struct {
	name    string
	run     commandFunc
	summary string
}

type commandFunc func(context.Context, *task) error

// start runs the command. One that talks to a running node can also reach a remote one.
func (c command) start(ctx context.Context, t *task) error {
	for _, s := range sections() {
		if s.remote && s.index(c.name) >= 0 || c.name == "restore" || c.name == "archive" || c.name == "purge" {
			return c.run(withRemote(ctx, t.flags), t)
		}
	}
	return c.run(ctx, t)
}

func (s section) index(name string) int {
	return slices.IndexFunc(s.commands, func(c command) bool { return c.name == name })
}

type section struct {
	heading  string
	remote   bool
	commands []command
}

func sections() []section {
	return []section{
		{"to set up a cluster", false, []command{
			{"keygen", keygen, "create a cluster key"},
			{"certs", certs, "create and renew a cluster CA and node certificates"},
			{"serve", serve, "run a node that stores replicas, without application code"},
		}},
		{"while the node runs", true, []command{
			{"status", status, "show nodes, leaders, lag and health conditions; also takes a URL"},
			{"ls", listStructures, "list the structures with name, kind, size, level, leader and health"},
			{"nodes", listNodes, "list the nodes with data center, address, version and state"},
			{"wait", wait, "return when a node can be stopped without stopping a structure"},
			{"backup", backUp, "write a backup of the whole cluster to a file"},
			{"forget", forget, "delete a structure of which no replica is left"},
			{"leave", leave, "move the replicas off the node, and take it out of the cluster"},
			{"remove-node", removeNode, "remove another node that is permanently gone"},
		}},
		{"for data, through any running node", true, []command{
			{"get", asDataTask(getKey), "print the value of a key in a map or a sharded store"},
			{"put", asDataTask(putKey), "set a key"},
			{"del", asDataTask(deleteKey), "delete a key, or all with a prefix"},
			{"compact", asDataTask(compact), "erase deleted and overwritten values from the history and the replicas"},
			{"keys", asDataTask(listKeys), "list keys"},
			{"watch", asDataTask(watchKeys), "print changes of keys as they happen"},
			{"holders", asDataTask(showHolders), "list the holders and waiters of a lock or a lock set"},
			{"break", asDataTask(breakLock), "take a lock from its holder"},
			{"lock", asTask(runLocked), "run a command while holding a lock"},
			{"queue", asDataTask(showQueue), "show a queue's depth or its dead letters"},
			{"enqueue", asDataTask(enqueue), "add an item to a queue"},
			{"requeue", asDataTask(requeue), "give dead letters back to their queue"},
			{"discard", asDataTask(discard), "delete dead letters"},
			{"leader", asDataTask(showLeader), "show an election's leader"},
			{"tail", asDataTask(tailLog), "print the last events of an event log, and follow it"},
			{"consumers", asDataTask(logConsumers), "list an event log's consumers with their lag; move or delete one"},
		}},
		{"for maintenance, through any running node", true, []command{
			{"create", asTask(createStructure), "create an empty map or queue"},
			{"drop", asTask(dropStructure), "delete a structure"},
			{"alter", asTask(alterStructure), "change a structure's voters and placement"},
			{"snapshot", asDataTask(takeSnapshot), "have every replica of a structure store a snapshot of all changes so far"},
			{"move-leader", asTask(moveLeader), "transfer a structure's leadership to a node"},
			{"drain", asTask(drain), "move leaders and voters off a node or a data center"},
			{"undrain", asTask(undrain), "end a drain"},
			{"primary", asTask(primary), "show or move the primary data center"},
			{"promote", asTask(promote), "take over in this data center after the primary one is lost"},
			{"resume", asTask(resume), "end this data center's wait for the other one after a restart"},
			{"upgrade", asTask(upgrade), "show the versions and the way back; finalize or hold an upgrade"},
		}},
		{"on the machine of a running node", false, []command{
			{"profile", profile, "write a CPU, heap or goroutine profile for go tool pprof"},
		}},
		{"while it is stopped", false, []command{
			{"recover", rebuild, "bring back structures that have permanently lost their quorum"},
		}},
		{"at any time", false, []command{
			{"archive", describeArchive, "show which moments a continuous archive can restore"},
			{"restore", restoreBackup, "verify a backup or an archive, or restore it into an empty DIR or a running cluster"},
			{"inspect", inspect, "show what DIR holds, and what of it is corrupt; this changes nothing"},
			{"purge", purge, "remove quarantined and superseded replicas"},
			{"completion", completion, "print the completion script for bash, zsh or fish"},
			{"version", version, "print the version of this build"},
		}},
	}
}

func findCommand(name string) (command, bool) {
	for _, s := range sections() {
		if i := s.index(name); i >= 0 {
			return s.commands[i], true
		}
	}
	return command{}, false
}

func commandNames() (names []string) {
	for _, s := range sections() {
		for _, c := range s.commands {
			names = append(names, c.name)
		}
	}
	return names
}

func usage() string {
	text := "usage: copycat COMMAND [FLAGS] DIR\n\n" +
		"DIR is the data directory of a node, by default $COPYCAT_DIR. Use the same user as the node.\n" +
		"For a running node it may also be host:port of its -port, together with -tls-dir.\n" +
		"Flags may come before or after the arguments; -- ends them.\n\n"
	for _, s := range sections() {
		text += s.heading + ":\n"
		for _, c := range s.commands {
			text += fmt.Sprintf("  %-11s  %s\n", c.name, c.summary)
		}
	}
	return text + "\ncopycat help COMMAND says more, and lists the flags.\n" +
		"exit code: 0 done; 1 not done, the text says why; 2 wrong arguments; 3 inspect or archive found corruption;\n" +
		"  4 status -check found the cluster unhealthy; 5 put or del found another revision\n"
}
