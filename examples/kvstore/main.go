// Command kvstore is a sharded key-value store with an HTTP interface, built on structures/sharded.
// README.md is its manual, and serve.go is the place to start reading.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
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

var commands = map[string]func(ctx context.Context, flags *flag.FlagSet, args []string) error{
	"serve": serve, "setup": setup, "clean": clean, "test": test,
	"set": set, "get": get, "del": del, "watch": watch,
	"status": status, "add-shard": addShard, "leave": leave,
}

var errUsage = errors.New("see kvstore help")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second Ctrl-C ends the process at once
	if err := run(ctx, os.Args[1:]); errors.Is(err, flag.ErrHelp) {
		fmt.Print(usage)
	} else if err != nil {
		fmt.Fprintln(os.Stderr, "kvstore:", printable(strings.ReplaceAll(err.Error(), "\n", "; ")))
		if errors.Is(err, errUsage) {
			os.Exit(2)
		}
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return withCluster(ctx, 3, 3, demo)
	}
	if command, ok := commands[args[0]]; ok {
		return command(ctx, flag.NewFlagSet(args[0], flag.ContinueOnError), args[1:])
	}
	if name := strings.TrimLeft(args[0], "-"); name == "h" || name == "help" {
		return flag.ErrHelp
	}
	return fmt.Errorf("unknown command %q; %w", args[0], errUsage)
}

// operands returns one argument for each word of form, or "" for a missing optional one.
// Flags go before or after them all, so a value may be negative.
func operands(flags *flag.FlagSet, args []string, form string) ([]string, error) {
	flags.SetOutput(io.Discard)
	found := make([]string, len(strings.Fields(form)))
	err := flags.Parse(args)
	n := copy(found, flags.Args())
	if err == nil {
		err = flags.Parse(flags.Args()[n:])
	}
	if err == nil && (flags.NArg() > 0 || n < len(found)-strings.Count(form, "[")) {
		err = fmt.Errorf("%s takes %s (quote an argument that has spaces)", flags.Name(), form)
	}
	if err != nil {
		return nil, fmt.Errorf("%w; %w", err, errUsage)
	}
	return found, nil
}

func number(name, text string, least, most int) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < least || n > most {
		return 0, fmt.Errorf("%s must be a number from %d to %d, not %q; %w", name, least, most, text, errUsage)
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
