package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/copycat-replication/copycat/examples/kvstore/internal/api"
	"github.com/copycat-replication/copycat/examples/kvstore/internal/kvclient"
	"github.com/copycat-replication/copycat/examples/kvstore/internal/local"
	"github.com/copycat-replication/copycat/structures/sharded"
)

const (
	maxNodes = 32
	patience = 20 * time.Second // for one request, over all servers
)

func setup(ctx context.Context, flags *flag.FlagSet, args []string) error {
	args, err := operands(flags, args, "NAME NODES SHARDS")
	if err != nil {
		return err
	}
	nodes, nodesErr := Number("NODES", args[1], 1, maxNodes)
	shards, shardsErr := Number("SHARDS", args[2], 1, sharded.MaxShards)
	if err := cmp.Or(nodesErr, shardsErr); err != nil {
		return err
	}
	return local.Setup(ctx, args[0], nodes, shards, EnvToken(), say)
}

func clean(ctx context.Context, flags *flag.FlagSet, args []string) error {
	names, err := operands(flags, args, "[NAME]")
	if len(args) == 0 { // an empty NAME does not mean all
		names, err = local.List()
	}
	for _, name := range names {
		if failure := local.Clean(ctx, name); failure != nil {
			err = errors.Join(err, failure)
		} else {
			say("removed " + name)
		}
	}
	return err
}

// target is the cluster that NAME stands for.
type target struct {
	kvclient.Client
	names []string // of Client.Servers
}

// connect resolves the operand NAME and returns those that follow it.
func connect(ctx context.Context, flags *flag.FlagSet, args []string, form string) (*target, []string, error) {
	args, err := operands(flags, args, form)
	if err != nil {
		return nil, nil, err
	}
	t := &target{Client: kvclient.Client{Token: EnvToken()}}
	if strings.Contains(args[0], ":") {
		t.names = strings.Fields(strings.ReplaceAll(args[0], ",", " "))
		for _, url := range t.names {
			if !strings.Contains(url, "://") {
				url = "http://" + url
			}
			t.Servers = append(t.Servers, strings.TrimSuffix(url, "/"))
		}
		return t, args[1:], nil
	}
	state, err := local.Running(args[0])
	for errors.Is(err, local.ErrStarting) && ctx.Err() == nil {
		time.Sleep(100 * time.Millisecond)
		state, err = local.Running(args[0])
	}
	if err != nil {
		return nil, nil, err
	}
	for _, name := range state.Servers {
		if url := state.URLs[name]; url != "" {
			t.names, t.Servers = append(t.names, name), append(t.Servers, url)
		}
	}
	return t, args[1:], nil
}

func set(ctx context.Context, flags *flag.FlagSet, args []string) error {
	ttl := flags.Duration("ttl", 0, "")
	store, args, err := connect(ctx, flags, args, "NAME KEY VALUE")
	if err != nil {
		return err
	}
	value, err := jsonOf(args[1])
	if err != nil {
		return err
	}
	written, err := store.Put(ctx, args[0], value, *ttl)
	if err == nil {
		say(fmt.Sprintf("OK: revision %d in shard %d", written.Revision, written.Shard))
	}
	return err
}

// jsonOf keeps JSON as it is and turns plain text into a string.
func jsonOf(text string) ([]byte, error) {
	trimmed := Trim(text)
	var value bytes.Buffer
	switch err := json.Compact(&value, []byte(trimmed)); {
	case !utf8.ValidString(text):
		return nil, errors.New("the value is not valid UTF-8")
	case err == nil:
		return value.Bytes(), nil
	case strings.IndexAny(trimmed, "{[") == 0:
		return nil, fmt.Errorf("the value is invalid JSON (to store it as text, write it as a JSON string): %w", err)
	}
	encoder := json.NewEncoder(&value)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(text)
	return value.Bytes(), err
}

func get(ctx context.Context, flags *flag.FlagSet, args []string) error {
	consistency := flags.String("consistency", "", "")
	store, args, err := connect(ctx, flags, args, "NAME KEY")
	if err != nil {
		return err
	}
	found, err := store.Get(ctx, args[0], *consistency)
	if err == nil {
		_, err = fmt.Println(printable(string(found.Value)))
	}
	return err
}

func del(ctx context.Context, flags *flag.FlagSet, args []string) error {
	store, args, err := connect(ctx, flags, args, "NAME KEY")
	if err != nil {
		return err
	}
	written, err := store.Delete(ctx, args[0])
	if written.Existed {
		say("OK: deleted")
	} else if err == nil {
		say("OK: the key did not exist")
	}
	return err
}

func watch(ctx context.Context, flags *flag.FlagSet, args []string) error {
	store, args, err := connect(ctx, flags, args, "NAME [PREFIX]")
	if err != nil {
		return err
	}
	started := func() { fmt.Fprintf(os.Stderr, "watching %q\n", args[0]) }
	return store.Watch(ctx, args[0], started, sayEvent)
}

func sayEvent(e api.Event) { say(e.String()) }

func status(ctx context.Context, flags *flag.FlagSet, args []string) error {
	store, _, err := connect(ctx, flags, args, "NAME")
	if err != nil {
		return err
	}
	return sayShards(store.Status(ctx))
}

func sayShards(status api.Status, err error) error {
	for _, s := range status.Shards {
		state := fmt.Sprintf("%d keys on %s; leader %s", s.Keys, strings.Join(s.Serving, ", "), cmp.Or(s.Leader, "unknown"))
		say(fmt.Sprintf("shard %d: %s", s.Shard, cmp.Or(s.Error, state)))
	}
	return err
}

func addShard(ctx context.Context, flags *flag.FlagSet, args []string) error {
	asking, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	store, _, err := connect(asking, flags, args, "NAME")
	if err != nil {
		return err
	}
	before, err := store.Status(asking)
	if err != nil {
		return err
	}
	say(fmt.Sprintf("growing to %d shards", before.Target+1))
	return sayShards(store.Grow(ctx, before.Target+1))
}

func leave(ctx context.Context, flags *flag.FlagSet, args []string) error {
	store, rest, err := connect(ctx, flags, args, "NAME [SERVER]")
	if err != nil {
		return err
	}
	i := len(store.names) - 1
	if len(args) > 1 {
		i = max(slices.Index(store.names, rest[0]), slices.Index(store.names, "node"+rest[0]), slices.Index(store.Servers, rest[0]))
	}
	if i < 0 {
		return fmt.Errorf("%q is none of the running servers %v", rest[0], store.names)
	}
	if err = store.Leave(ctx, store.Servers[i]); err == nil {
		say(store.names[i] + " " + local.Left)
	}
	return err
}
