package main

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat"
)

// parseFlags returns flag.ErrHelp, or errUsage after the flag package has printed what is wrong.
func parseFlags(flags *flag.FlagSet, args []string) error {
	err := flags.Parse(args)
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		return errUsage
	}
	return err
}

// parseAtMost reads the flags of a command that takes up to limit other arguments. It does not
// print a surplus one, which may be a key.
func parseAtMost(flags *flag.FlagSet, args []string, limit int, hint string) error {
	if err := parseFlags(flags, args); err != nil || flags.NArg() <= limit {
		return err
	}
	return usageError(flags, fmt.Sprintf("argument %d is unexpected: %s", len(args)-flags.NArg()+limit+1, hint))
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

// parse reads the flags, and wants one directory, or with many more of them.
func parse(flags *flag.FlagSet, args []string, many bool) ([]string, error) {
	if err := parseFlags(flags, args); err != nil {
		return nil, err
	}
	dirs := flags.Args()
	late := slices.IndexFunc(dirs, func(a string) bool { return strings.HasPrefix(a, "-") })
	what := ""
	switch {
	case len(dirs) == 0:
		what = "which DIR?"
	case late >= 0: // it would be taken for a directory
		what = dirs[late] + " comes after DIR: flags come first"
	case len(dirs) > 1 && !many:
		what = "one DIR at a time"
	default:
		return dirs, nil
	}
	return nil, usageError(flags, what)
}

// parseOperands reads the flags, and then requires one argument for each of names. "-" is an argument.
func parseOperands(flags *flag.FlagSet, args []string, names func() []string) ([]string, error) {
	if err := parseFlags(flags, args); err != nil {
		return nil, err
	}
	operands := flags.Args()
	if len(operands) == len(names()) && !slices.ContainsFunc(operands, func(a string) bool { return a == "" || a != "-" && a[0] == '-' }) {
		return operands, nil
	}
	return nil, usageError(flags, "expected flags first, and then "+strings.Join(names(), " "))
}

// parseStructure reads an ID, or name:NAME for a copycat.NamedID.
func parseStructure(text string) (*copycat.ID, error) {
	if name, ok := strings.CutPrefix(text, "name:"); ok {
		return copycat.NamedID(name), nil
	}
	s, err := copycat.ParseID(text)
	if err != nil {
		return nil, fmt.Errorf("%w; write a name as name:NAME", err)
	}
	return s, nil
}

// appendStructure is a repeatable flag.
func appendStructure(list *[]copycat.ID) func(string) error {
	return func(text string) error {
		s, err := parseStructure(text)
		if err == nil {
			*list = append(*list, *s)
		}
		return err
	}
}
