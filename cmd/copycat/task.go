package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/internal/node/config/setting"
)

// task is one run of a command: its flags, the structure, confirmation and output.
type task struct {
	flags *flag.FlagSet
	args  []string
	in    io.Reader
	out   io.Writer

	json, yes   bool
	timeout     time.Duration
	keyringFile string
	lastOmitted bool // a flag has taken the place of the last operand
	freeing     bool // the command adds no data, so it may use the disk reserve
	raising     bool // the user has asked for a change that needs a higher feature level

	dir       string
	structure names.Structure
	name      string // of the structure, or else its ID
	keyring   *copycat.Keyring
	copy      handle // of the structure, if the command has loaded one
}

// asTask adds what the commands for data and maintenance share: -json, -timeout and escaped errors.
func asTask(run commandFunc) commandFunc {
	return func(ctx context.Context, t *task) error {
		t.flags.BoolVar(&t.json, "json", false, "print one JSON object per line")
		t.flags.DurationVar(&t.timeout, "timeout", 30*time.Second, "give up on a step after this `time`")
		defer t.closeCopy(ctx)
		if err := run(ctx, t); err != nil {
			return printableError{err}
		}
		return nil
	}
}

// asDataTask is asTask for a command that reads or writes a structure's data.
func asDataTask(run commandFunc) commandFunc {
	return asTask(func(ctx context.Context, t *task) error {
		t.flags.StringVar(&t.keyringFile, "keyring-file", "", "read the keys of an encrypted structure from this `file`")
		err := run(ctx, t)
		if errors.Is(err, copycat.ErrKeyMissing) && t.keyringFile == "" {
			err = fmt.Errorf("%w: give -keyring-file", err)
		}
		return err
	})
}

func (t *task) readKeyring() error {
	if t.keyringFile == "" {
		return nil
	}
	text, err := setting.ReadFile(t.keyringFile)
	if err == nil {
		t.keyring, err = copycat.ParseKeyring(string(text))
	}
	if err != nil {
		return fmt.Errorf("-keyring-file: %w", err)
	}
	return nil
}

// printableError escapes an error that may quote stored text.
type printableError struct{ error }

func (e printableError) Error() string {
	return display.Printable(strings.ReplaceAll(e.error.Error(), "\n", "; "))
}
func (e printableError) Unwrap() error { return e.error }

// destructive defines the flag that skips confirm.
func (t *task) destructive() { t.flags.BoolVar(&t.yes, "yes", false, "do not ask") }

// parse reads DIR and the other operands. It resolves the first of those, a structure, and returns the rest.
func (t *task) parse(ctx context.Context, operands, text string) ([]string, error) {
	got, err := t.parseFixed(strings.TrimSpace("[FLAGS] DIR "+operands), text, strings.Fields("DIR "+operands)...)
	switch {
	case err != nil:
		return nil, err
	case t.timeout <= 0:
		return nil, usageError(t.flags, "-timeout must be positive")
	}
	if err := t.readKeyring(); err != nil || len(got) == 0 {
		return nil, err
	}
	if t.structure, err = resolveStructure(ctx, t.dir, got[0], t.timeout); err != nil {
		return nil, err
	}
	if t.structure.Name == "" { // the label of an ID, if there is one
		found, _ := request(ctx, t, nodestatus.ResolveStructure, got[0]) // the next request reports a failure
		t.structure.Name, t.structure.Kind = found.Name, found.Kind
	}
	t.name = cmp.Or(t.structure.Name, display.GroupName(t.structure.ID.String()))
	return got[1:], nil
}

func (t *task) step(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, t.timeout)
}

func request[Request, Answer any](ctx context.Context, t *task, op nodestatus.Operation[Request, Answer], req Request) (Answer, error) {
	ctx, cancel := t.step(ctx)
	defer cancel()
	return op.Call(ctx, t.dir, req)
}

// status asks the node for its status, as one step.
func (t *task) status(ctx context.Context) (nodestatus.Status, error) {
	ctx, cancel := t.step(ctx)
	defer cancel()
	return nodestatus.Ask(ctx, t.dir)
}

var errNotConfirmed = errors.New("not confirmed, nothing was changed")

// prompt prints a question and reads a line, which must be one of the words. With -yes it does neither.
func (t *task) prompt(to io.Writer, question string, words ...string) error {
	if t.yes {
		return nil
	}
	if _, err := io.WriteString(to, question); err != nil {
		return err
	}
	line, err := bufio.NewReader(t.in).ReadString('\n')
	if err != nil && err != io.EOF {
		return err
	}
	if line = strings.TrimSpace(line); line == "" || !slices.Contains(words, line) {
		return errNotConfirmed
	}
	return nil
}

// confirm asks on standard error, which keeps the output clean for -json.
func (t *task) confirm(ctx context.Context, consequence, word string) error {
	if t.yes {
		return nil
	}
	if err := t.prompt(t.flags.Output(), fmt.Sprintf("%s\nTo continue, type %s: ", consequence, word), word); err != nil {
		return fmt.Errorf("%w (-yes skips the question)", err)
	}
	return stillWanted(ctx)
}

// emit prints one result as JSON, or else text and a line feed.
func emit[Result any](t *task, result Result, text string) error {
	if t.json {
		data, err := json.Marshal(result)
		if err != nil {
			return err
		}
		text = display.PrintableJSON(data)
	}
	_, err := fmt.Fprintln(t.out, text)
	return err
}

// stored is a user's key or value: any bytes.
type stored string

// String quotes the bytes unless they are printable text.
func (s stored) String() string {
	if !utf8.ValidString(string(s)) || strings.ContainsFunc(string(s), func(r rune) bool { return !unicode.IsPrint(r) }) {
		return strconv.Quote(string(s))
	}
	return string(s)
}

// MarshalJSON writes a string, or {"base64": ...} for bytes that a JSON string cannot hold.
func (s stored) MarshalJSON() ([]byte, error) {
	if utf8.ValidString(string(s)) {
		return json.Marshal(string(s))
	}
	return json.Marshal(map[string][]byte{"base64": []byte(s)})
}

// untilInterrupt treats Ctrl-C as the regular end of a stream.
func untilInterrupt(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}
