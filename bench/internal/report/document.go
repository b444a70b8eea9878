package report

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
)

// The lines around a part of a document that is written by measurements.
const (
	beginMark = "<!-- results:%s -->\n"
	endMark   = "<!-- end -->\n"
)

// ErrMark says that a part of a document has no end.
var ErrMark = errors.New("no such place in the document")

// Rewrite replaces the part of a document that has a name, by what write writes. It appends a part that is missing.
func Rewrite(file, part string, write func(io.Writer) error) error {
	old, err := os.ReadFile(file)
	if err != nil {
		return fmt.Errorf("document: %w", err)
	}
	text, err := replace(old, part, write)
	if err != nil {
		return fmt.Errorf("document %s: %w", file, err)
	}
	if err := os.WriteFile(file, text, 0o644); err != nil {
		return fmt.Errorf("document: %w", err)
	}
	return nil
}

// section matches a part with the heading directly above it, and captures the part's name.
var section = regexp.MustCompile(`(?:\n## .*\n\n)?` + fmt.Sprintf(beginMark, `(\S+)`) + `(?s:.*?)` + endMark)

// Prune removes all parts of a document but the named ones.
func Prune(file string, keep []string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return fmt.Errorf("document: %w", err)
	}
	text = section.ReplaceAllFunc(text, func(part []byte) []byte {
		if name := section.FindSubmatch(part)[1]; slices.Contains(keep, string(name)) {
			return part
		}
		return nil
	})
	return os.WriteFile(file, text, 0o644)
}

// Places tells whether these parts of a document can be rewritten, so that a mistake shows before the measuring.
// Without a name there is nothing to tell.
func Places(file string, parts ...string) error {
	if file == "" {
		return nil
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return fmt.Errorf("document: %w", err)
	}
	var errs []error
	for _, part := range parts {
		if _, err := replace(text, part, func(io.Writer) error { return nil }); err != nil {
			errs = append(errs, fmt.Errorf("document %s: %w", file, err))
		}
	}
	return errors.Join(errs...)
}

func replace(text []byte, part string, write func(io.Writer) error) ([]byte, error) {
	begin := fmt.Appendf(nil, beginMark, part)
	before, rest, ok := bytes.Cut(text, begin)
	if !ok {
		before, rest = fmt.Appendf(bytes.Clone(text), "\n## %s\n\n", part), []byte(endMark)
	}
	_, after, ok := bytes.Cut(rest, []byte(endMark))
	if !ok {
		return nil, fmt.Errorf("%w: %s after %s", ErrMark, endMark[:len(endMark)-1], bytes.TrimSpace(begin))
	}
	var b bytes.Buffer
	b.Write(before)
	b.Write(begin)
	if err := write(&b); err != nil {
		return nil, err
	}
	b.WriteString("\n" + endMark)
	b.Write(after)
	return b.Bytes(), nil
}
