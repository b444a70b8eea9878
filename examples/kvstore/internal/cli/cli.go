// Package cli is kvstore's command line: the client commands, the local clusters and the demonstration.
package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"unicode"
)

const usage = `usage: kvstore [COMMAND]

  (none)                        run a short demonstration
  serve -dir D -http ADDR ...   run one server; see serve -h
  setup NAME NODES SHARDS       run a local cluster until Ctrl-C
  set NAME KEY VALUE [-ttl D]   store JSON, or plain text as a string
  get NAME KEY [-consistency C] print a value
  del NAME KEY                  delete a key
  watch NAME [PREFIX]           print changes until Ctrl-C
  status NAME                   list the shards
  add-shard NAME                add a shard and wait for its keys
  leave NAME [SERVER]           retire a server, by default the last one
  clean [NAME]                  stop and delete one or all clusters made by setup
  test leaderFailure N          kill the leader of N servers and show the election
  test replicationTest N        kill the leader of N servers and read its last write

NAME is a cluster made by setup, or server URLs separated by commas.
KVSTORE_TOKEN is the bearer token. KVSTORE_HOME holds setup's files (default ~/.copycat-kvstore).
`

// Command runs with the arguments that follow its name. Ctrl-C ends ctx.
type Command func(ctx context.Context, flags *flag.FlagSet, args []string) error

// ErrUsage marks a mistake in the arguments. The exit status is then 2.
var ErrUsage = errors.New("see kvstore help")

// Main runs the command that os.Args names, and exits if it fails.
func Main(serve Command) {
	commands := map[string]Command{
		"serve": serve, "setup": untilInterrupted(setup), "watch": untilInterrupted(watch),
		"set": brief(set), "get": brief(get), "del": brief(del), "status": brief(status),
		"add-shard": addShard, "leave": leave, "clean": clean, "test": test,
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second Ctrl-C ends the process at once
	if err := run(ctx, commands, os.Args[1:]); errors.Is(err, flag.ErrHelp) {
		fmt.Print(usage)
	} else if err != nil {
		fmt.Fprintln(os.Stderr, "kvstore:", printable(strings.ReplaceAll(err.Error(), "\n", "; ")))
		if errors.Is(err, ErrUsage) {
			os.Exit(2)
		}
		os.Exit(1)
	}
}

func run(ctx context.Context, commands map[string]Command, args []string) error {
	if len(args) == 0 {
		return withCluster(ctx, 3, 3, demo)
	}
	if command, ok := commands[args[0]]; ok {
		return command(ctx, flag.NewFlagSet(args[0], flag.ContinueOnError), args[1:])
	}
	if name := strings.TrimLeft(args[0], "-"); name == "h" || name == "help" {
		return flag.ErrHelp
	}
	return fmt.Errorf("unknown command %q; %w", args[0], ErrUsage)
}

// untilInterrupted makes Ctrl-C the normal end of a command.
func untilInterrupted(command Command) Command {
	return func(ctx context.Context, flags *flag.FlagSet, args []string) error {
		if err := command(ctx, flags, args); ctx.Err() == nil {
			return err
		}
		return nil
	}
}

// brief bounds a command that makes one request.
func brief(command Command) Command {
	return func(ctx context.Context, flags *flag.FlagSet, args []string) error {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		return command(ctx, flags, args)
	}
}

// EnvToken returns the bearer token in the environment.
func EnvToken() string { return Trim(os.Getenv("KVSTORE_TOKEN")) }

// Trim removes a leading BOM and surrounding white space.
func Trim(text string) string { return strings.TrimSpace(strings.TrimPrefix(text, "\ufeff")) }

// operands returns one argument for each word of form, or "" for a missing optional one.
// Flags go before or after them all, so a value may be negative.
func operands(flags *flag.FlagSet, args []string, form string) ([]string, error) {
	flags.SetOutput(io.Discard)
	found := make([]string, len(strings.Fields(form)))
	err := flags.Parse(args)
	n := copy(found, flags.Args())
	literal := slices.Contains(args[:len(args)-flags.NArg()], "--")
	for i, arg := range found {
		name, _, _ := strings.Cut(strings.TrimLeft(arg, "-"), "=")
		if err == nil && !literal && strings.HasPrefix(arg, "-") && flags.Lookup(name) != nil {
			err = fmt.Errorf("the flag %s stands in place of %s (to pass it as text, put -- before NAME)", arg, strings.Fields(form)[i])
		}
	}
	if err == nil {
		err = flags.Parse(flags.Args()[n:])
	}
	if err == nil && (flags.NArg() > 0 || n < len(found)-strings.Count(form, "[")) {
		err = fmt.Errorf("%s takes %s (quote an argument that has spaces)", flags.Name(), form)
	}
	if err != nil {
		return nil, fmt.Errorf("%w; %w", err, ErrUsage)
	}
	return found, nil
}

// Number parses an integer argument and checks its range.
func Number(name, text string, least, most int) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < least || n > most {
		return 0, fmt.Errorf("%s must be a number from %d to %d, not %q; %w", name, least, most, text, ErrUsage)
	}
	return n, nil
}

func say(line string) { fmt.Println(printable(line)) }

// printable escapes the characters that a terminal would act on. Compact JSON keeps its meaning.
func printable(text string) string {
	var b strings.Builder
	for _, r := range text {
		if unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp) {
			fmt.Fprintf(&b, `\u%04x`, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}
