// Command copycat sets up, runs, inspects and repairs CopyCat nodes.
// copycat -h lists what it does; docs/reference/cli.md says when to use it.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/supervisor"
	"github.com/copycat-replication/copycat/internal/text/suggest"
)

func main() {
	supervisor.RunIfAsked()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	context.AfterFunc(ctx, stop) // a second Ctrl-C ends what does not look at the context, such as a prompt
	code := run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	stop()
	supervisor.Exit(code)
}

// errUsage says that the arguments make no sense; what is wrong was printed.
var errUsage = errors.New("usage")

// The exit codes of inspect for corruption, of status -check for an unhealthy cluster, and of put and del for a conflict.
const exitCorrupt, exitUnhealthy, exitConflict = 3, 4, 5

// maxExitCode is the last one that shells do not use themselves.
const maxExitCode = 125

// exitError is a failure with its own exit code.
type exitError struct {
	error
	code int
}

// checkedOutput remembers a failed write, because a command whose result is lost has not succeeded.
type checkedOutput struct {
	io.Writer
	err error
}

func (o *checkedOutput) Write(p []byte) (int, error) {
	n, err := o.Writer.Write(p)
	o.err = cmp.Or(o.err, err)
	return n, err
}

// run is the command: 0 it did, 1 it failed, 2 the arguments make no sense, 3 it found corruption,
// 4 the cluster is unhealthy, 5 a key has another revision.
func run(ctx context.Context, args []string, in io.Reader, out, errs io.Writer) int {
	if len(args) == 0 {
		_, _ = fmt.Fprint(errs, usage())
		return 2
	}
	flagOutput := errs
	switch args[0] {
	case "help", "-h", "-help", "--help":
		if len(args) == 1 || args[1] == "help" || strings.HasPrefix(args[1], "-") {
			_, _ = fmt.Fprint(out, usage())
			return 0
		}
		args, flagOutput = []string{args[1], "-h"}, out
	case "-version", "--version":
		args = append([]string{"version"}, args[1:]...)
	case completeWord:
		complete(ctx, args[1:], out)
		return 0
	}
	c, ok := findCommand(args[0])
	if !ok {
		nearest, _ := suggest.Nearest(args[0], commandNames())
		_, _ = fmt.Fprintf(errs, "copycat: there is no command %q; the nearest is %q\ncopycat help lists the commands\n", args[0], nearest)
		return 2
	}
	checked := &checkedOutput{Writer: out}
	err := c.start(ctx, &task{flags: newFlags(c, flagOutput), args: args[1:], in: in, out: checked})
	if err == nil && checked.err != nil {
		err = fmt.Errorf("its output is incomplete: %w", checked.err)
	}
	switch {
	case err == nil, errors.Is(err, flag.ErrHelp):
		return 0
	case errors.Is(err, errUsage):
		return 2
	}
	fmt.Fprintf(errs, "copycat %s: %v\n", args[0], err)
	if exit, ok := errors.AsType[exitError](err); ok {
		return exit.code
	}
	return 1
}

func newFlags(c command, output io.Writer) *flag.FlagSet {
	flags := flag.NewFlagSet("copycat "+c.name, flag.ContinueOnError)
	flags.SetOutput(output)
	return flags
}
