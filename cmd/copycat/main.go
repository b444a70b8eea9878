// Command copycat sets up, runs, inspects and repairs CopyCat nodes.
// copycat -h lists what it does; docs/reference/cli.md says when to use it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	context.AfterFunc(ctx, stop) // a second Ctrl-C ends what does not look at the context, such as a prompt
	code := run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// errUsage says that the arguments make no sense; what is wrong was printed.
var errUsage = errors.New("usage")

// errDamage says that what was looked at is damaged; where, was printed.
var errDamage = errors.New("damaged")

const usage = `usage: copycat COMMAND [FLAGS] DIR

DIR is the data directory of a node (CopyCatDataDir). Use the same user as the node.

to set up a cluster:
  keygen       create a cluster key
  certs        create a cluster CA and node certificates
  serve        run a node that stores replicas, without application code
while the node runs:
  status       show who is there, who leads, who is behind, and what is wrong; also takes a URL
  wait         return when a node can be stopped without stopping a structure
  backup       write a backup of the whole cluster to a file
  forget       delete a structure of which no replica is left
  leave        move the replicas off the node, and take it out of the cluster
  remove-node  remove another node that is permanently gone
while it is stopped:
  recover      bring back structures that have lost a majority of their voters for good
  purge        remove replicas that the node keeps, and does not use any more
at any time:
  restore      verify a backup, or restore it into an empty DIR or a running cluster
  inspect      show what DIR holds, and what of it is damaged; this changes nothing
  version      print the version of this build

copycat COMMAND -h says more, and lists the flags.
exit code: 0 done; 1 not done, the text says why; 2 wrong arguments; 3 inspect found damage
`

// run is the command: 0 it did, 1 it failed, 2 the arguments make no sense, 3 it found damage.
func run(ctx context.Context, args []string, in io.Reader, out, errs io.Writer) int {
	if len(args) == 0 {
		fmt.Fprint(errs, usage)
		return 2
	}
	commands := map[string]func(context.Context, *flag.FlagSet, []string, io.Reader, io.Writer) error{
		"backup": backUp, "restore": restoreBackup,
		"status": status, "wait": wait, "inspect": inspect, "recover": rebuild, "purge": purge, "forget": forget, "remove-node": removeNode,
		"serve": serve, "leave": leave, "keygen": keygen, "certs": certs, "version": version, "-version": version, "--version": version,
	}
	command, ok := commands[args[0]]
	switch {
	case ok:
	case slices.Contains([]string{"help", "-h", "-help", "--help"}, args[0]):
		fmt.Fprint(out, usage)
		return 0
	default:
		fmt.Fprintf(errs, "copycat: there is no command %q\n\n%s", args[0], usage)
		return 2
	}
	flags := flag.NewFlagSet("copycat "+args[0], flag.ContinueOnError)
	flags.SetOutput(errs)
	err := command(ctx, flags, args[1:], in, out)
	switch {
	case err == nil, errors.Is(err, flag.ErrHelp):
		return 0
	case errors.Is(err, errUsage):
		return 2
	}
	fmt.Fprintf(errs, "copycat %s: %v\n", args[0], err)
	if errors.Is(err, errDamage) {
		return 3
	}
	return 1
}
