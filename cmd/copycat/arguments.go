package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/config/setting"
	"github.com/copycat-replication/copycat/internal/text/suggest"
)

// parseFlags reads flags wherever they stand before "--", and leaves the other arguments in flags.Args.
// It returns flag.ErrHelp, or errUsage after printing what is wrong. data says that an argument may be a key or a value.
func parseFlags(flags *flag.FlagSet, args []string, data bool) error {
	operands, output := []string{"--"}, flags.Output()
	for len(args) > 0 {
		flags.SetOutput(io.Discard) // the flag package would quote the argument
		err := setting.ParseCommandLine(flags, args)
		switch flags.SetOutput(output); {
		case errors.Is(err, flag.ErrHelp) && (!data || len(operands) == 1): // otherwise it may be meant as a value
			flags.Usage()
			return err
		case err != nil:
			return usageError(flags, describeFlagError(flags, args, err, data))
		}
		rest, take := flags.Args(), min(1, flags.NArg())
		if used := len(args) - len(rest); used > 0 && args[used-1] == "--" {
			take = len(rest)
		}
		operands, args = append(operands, rest[:take]...), rest[take:]
	}
	return flags.Parse(operands)
}

// flagError matches the errors of the flag package that are about a known flag or a plausible one. It has no types for them.
var flagError = regexp.MustCompile(`(?s)^(?:flag provided but not defined: -([a-z][a-z-]{0,30})$|flag needs an argument: -([a-z-]+)$|invalid (?:boolean )?value ".*" for (?:flag )?-([a-z-]+): (.*))`)

// nodeLocators are the flags of serve with which people try to tell another command where the node is.
var nodeLocators = []string{"config", "dir", "host", "port", "peers"}

// describeFlagError never quotes what may have been meant as an operand, which can be a secret.
func describeFlagError(flags *flag.FlagSet, args []string, err error, data bool) string {
	const way = "; write -- before an operand that begins with a dash"
	switch match := flagError.FindStringSubmatch(err.Error()); {
	case match != nil && slices.Contains(nodeLocators, match[1]):
		return "-" + match[1] + " is a flag of copycat serve; other commands find a node by its data directory, given as DIR or in COPYCAT_DIR"
	case match == nil, data && match[1] != "":
		return "an argument begins with a dash, and is no flag of this command" + way
	case match[1] != "":
		var names []string
		flags.VisitAll(func(f *flag.Flag) { names = append(names, f.Name) })
		if nearest, distance := suggest.Nearest(match[1], names); distance <= 2 {
			return fmt.Sprintf("%v; the nearest is -%s", err, nearest)
		}
		return err.Error() + way
	case match[2] != "" && data:
		return "-" + match[2] + " needs a value" + way
	case match[2] != "":
		return err.Error()
	default:
		reason := match[4]
		if reason == "parse error" {
			reason = expectation(flags.Lookup(match[3]))
		}
		if data {
			hasValue := func(arg string) bool { return strings.HasPrefix(strings.TrimLeft(arg, "-"), match[3]+"=") }
			if slices.ContainsFunc(args, hasValue) { // -NAME=VALUE is one argument, which may have been meant as an operand
				reason += way
			}
			return "-" + match[3] + " has no valid value: " + reason
		}
		return strings.TrimSuffix(err.Error(), match[4]) + reason
	}
}

// parseAtMost reads the flags of a command that takes up to limit other arguments. It does not
// print a surplus one, which may be a key.
func parseAtMost(flags *flag.FlagSet, args []string, limit int, hint string) error {
	if err := parseFlags(flags, args, false); err != nil || flags.NArg() <= limit {
		return err
	}
	return usageError(flags, fmt.Sprintf("argument %d is unexpected: %s", slices.Index(args, flags.Arg(limit))+1, hint))
}

// usageError prints what is wrong with the arguments, and returns errUsage.
func usageError(flags *flag.FlagSet, what string) error {
	_, _ = fmt.Fprintf(flags.Output(), "%s: %s\n%s -h says more\n", flags.Name(), what, flags.Name())
	return errUsage
}

// explain has -h print how a command is typed, what it does, and its flags.
func explain(flags *flag.FlagSet, args, text string) {
	flags.Usage = func() {
		heading := ""
		flags.VisitAll(func(*flag.Flag) { heading = "\nflags:\n" })
		_, _ = fmt.Fprintf(flags.Output(), "usage: %s %s\n\n%s\n%s", flags.Name(), args, text, heading)
		flags.PrintDefaults()
	}
}

// parseDir explains the command, and reads its flags and DIR.
func (t *task) parseDir(usage, text string) error {
	_, err := t.parseFixed(usage, text, "DIR")
	return err
}

// parseFixed is parseDir for a command that has more operands after DIR, which it returns.
func (t *task) parseFixed(usage, text string, names ...string) ([]string, error) {
	explain(t.flags, usage, text)
	operands, err := parseOperands(t.flags, t.args, func() []string {
		if t.lastOmitted {
			return names[:len(names)-1]
		}
		return names
	})
	if err != nil {
		return nil, err
	}
	t.dir = operands[0]
	return operands[1:], nil
}

// parseOperands reads the flags, and then requires one argument for each of names. If one is missing,
// $COPYCAT_DIR stands for the one named DIR. "-" is an argument.
func parseOperands(flags *flag.FlagSet, args []string, names func() []string) ([]string, error) {
	if err := parseFlags(flags, args, slices.Contains(names(), "KEY") || slices.Contains(names(), "VALUE")); err != nil {
		return nil, err
	}
	want, operands := names(), flags.Args()
	at, dir := slices.Index(want, "DIR"), strings.TrimSpace(os.Getenv("COPYCAT_DIR"))
	if at >= 0 && dir != "" && len(operands) == len(want)-1 {
		operands = slices.Insert(slices.Clone(operands), at, setting.ExpandHome(dir))
	}
	if len(operands) != len(want) {
		what := "expected " + strings.Join(want, " ")
		if at >= 0 && len(operands) < len(want) {
			what += "; COPYCAT_DIR can supply DIR"
		}
		return nil, usageError(flags, what)
	}
	for i, operand := range operands {
		switch {
		case operand == "" && want[i] != "VALUE":
			return nil, usageError(flags, want[i]+" is empty")
		case want[i] != "DIR":
		case isURL(operand) && flags.Name() != "copycat status":
			return nil, usageError(flags, "only copycat status takes the URL of a status page; give a data directory, or host:port with -tls-dir")
		case nodestatus.IsAddress(operand) && flags.Lookup("tls-dir") == nil:
			return nil, usageError(flags, "DIR must be a data directory, not a network address; write ./ before a directory of that name")
		}
	}
	return operands, nil
}

// storeFlags defines the flags about sharded stores that backup and restore share.
func storeFlags(flags *flag.FlagSet, names *[]string, allowIncomplete *bool) {
	flags.Func("store", "the `NAME` of a sharded store whose shards cannot be identified otherwise; selects nothing; may be repeated", func(name string) error {
		*names = append(*names, name)
		return nil
	})
	flags.BoolVar(allowIncomplete, "allow-incomplete", false, "accept a sharded store that lacks keys or shards, and structures that an archive has only in an older state; -structure then selects single Raft groups")
}
