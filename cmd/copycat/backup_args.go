package main

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat"
)

// parseOperands reads the flags, and then requires one argument for each of names. "-" is an argument.
func parseOperands(flags *flag.FlagSet, args []string, names func() []string) ([]string, error) {
	if err := flags.Parse(args); errors.Is(err, flag.ErrHelp) {
		return nil, err
	} else if err != nil {
		return nil, errUsage
	}
	operands := flags.Args()
	if len(operands) == len(names()) && !slices.ContainsFunc(operands, func(a string) bool { return a == "" || a != "-" && a[0] == '-' }) {
		return operands, nil
	}
	return nil, wrongArguments(flags, "expected flags first, and then "+strings.Join(names(), " "))
}

func wrongArguments(flags *flag.FlagSet, what string) error {
	_, _ = fmt.Fprintf(flags.Output(), "%s: %s\n%s -h says more\n", flags.Name(), what, flags.Name()) // the exit code reports it too
	return errUsage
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
