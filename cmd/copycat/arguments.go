package main

import (
	"errors"
	"flag"
	"fmt"
)

// parseAtMost reads the flags of a command that takes up to limit other arguments. It does not
// print a surplus one, which may be a key.
func parseAtMost(flags *flag.FlagSet, args []string, limit int, hint string) error {
	switch err := flags.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		return err
	case err != nil:
		return errUsage
	case flags.NArg() > limit:
		return usageError(flags, fmt.Sprintf("argument %d is unexpected: %s", len(args)-flags.NArg()+limit+1, hint))
	}
	return nil
}

// usageError prints what is wrong with the arguments, and returns errUsage.
func usageError(flags *flag.FlagSet, what string) error {
	_, _ = fmt.Fprintf(flags.Output(), "%s: %s\n%s -h says more\n", flags.Name(), what, flags.Name())
	return errUsage
}
