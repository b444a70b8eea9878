package names

import (
	"cmp"
	"context"
	"encoding"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
)

// idPattern matches a structure's or node's ID, with an incarnation or a name that follows it.
var idPattern = regexp.MustCompile(`\b[0-7][0-9A-HJKMNP-TV-Z]{25}\b(@\d+(\.\d+(-[0-9a-f]+)?)?)?( \(")?`)

const idLength = 26

// catalogPattern matches the catalog's ID as a word of a sentence, and so not as a part of a path.
var catalogPattern = regexp.MustCompile(`(^|[ (])(?:group |structure )?` + catalog.ID.String() + `(?:@(\d+(?:\.\d+(?:-[0-9a-f]+)?)?))?($|[\s:,;)])`)

// annotatedPattern matches an ID, its incarnation, and the quoted name that Annotate has added.
var annotatedPattern = regexp.MustCompile(`(/?)\b([0-7][0-9A-HJKMNP-TV-Z]{25})\b(@\d+(?:\.\d+(?:-[0-9a-f]+)?)?)?(?: \(("(?:[^"\\]|\\.)*")\))?`)

// nameCatalog replaces the catalog's ID in a message with "the catalog".
func nameCatalog(message string) string {
	return catalogPattern.ReplaceAllStringFunc(message, func(match string) string {
		parts := catalogPattern.FindStringSubmatch(match)
		return parts[1] + "the catalog" + incarnationNote(parts[2]) + parts[3]
	})
}

func incarnationNote(incarnation string) string {
	if incarnation == "" {
		return ""
	}
	return " (incarnation " + incarnation + ")"
}

// Shorten prepares a message for a person. It replaces the IDs of nodes with their labels, and other IDs with the
// names that Annotate has added. An ID stays if it has neither, or if it is a part of a path.
func Shorten(message string, nodeLabels map[string]string) string {
	return annotatedPattern.ReplaceAllStringFunc(nameCatalog(message), func(match string) string {
		parts := annotatedPattern.FindStringSubmatch(match)
		inPath := parts[1] != ""
		name := cmp.Or(nodeLabels[parts[2]], parts[4])
		if inPath || name == "" {
			return match
		}
		return name + incarnationNote(strings.TrimPrefix(parts[3], "@"))
	})
}

// Annotate adds the quoted name to each ID in a message, and calls the catalog "the catalog". The layers that write
// messages know only IDs.
func Annotate(message string, nameOf func(ulid string) string) string {
	return addNames(nameCatalog(message), nameOf)
}

func addNames(message string, nameOf func(ulid string) string) string {
	return idPattern.ReplaceAllStringFunc(message, func(match string) string {
		if name := nameOf(match[:idLength]); name != "" && !strings.HasSuffix(match, `"`) {
			return fmt.Sprintf("%s (%q)", match, name)
		}
		return match
	})
}

// AnnotateError is Annotate for the text of an error. The result wraps err, or is err.
func AnnotateError(err error, nameOf func(ulid string) string) error {
	if err == nil {
		return nil
	}
	if plain := err.Error(); Annotate(plain, nameOf) != plain {
		return &annotatedError{Annotate(plain, nameOf), err}
	}
	return err
}

type annotatedError struct {
	text string
	err  error
}

func (e *annotatedError) Error() string { return e.text }
func (e *annotatedError) Unwrap() error { return e.err }

// Logger returns a logger that adds "structure_name" to records with a "structure" or "group" attribute.
// An attribute that is a peer's ID gets that peer's name beside it, such as "node_name", and so does an ID within a text.
func (r *Registry) Logger(log *slog.Logger) *slog.Logger {
	return slog.New(&logHandler{Handler: log.Handler(), names: r})
}

// logHandler looks names up for each record, because a replica's logger is older than its label.
type logHandler struct {
	slog.Handler
	names   *Registry
	subject string // the structure's ID, if WithAttrs was given one
}

// readable turns a value into the text that slog's text handler prints. Its JSON handler would print IDs as arrays
// of bytes, and durations and enumerations as bare numbers. The IDs themselves must keep their encoding.
func readable(a slog.Attr) slog.Attr {
	switch a.Value = a.Value.Resolve(); a.Value.Kind() {
	case slog.KindDuration:
		return slog.String(a.Key, a.Value.Duration().String())
	case slog.KindAny:
		switch value := a.Value.Any().(type) {
		case nil, error, []string, []byte, encoding.TextMarshaler:
		default:
			return slog.String(a.Key, fmt.Sprintf("%+v", value))
		}
	}
	return a
}

func isSubject(a slog.Attr) bool { return a.Key == "structure" || a.Key == "group" }

func (h *logHandler) Handle(ctx context.Context, record slog.Record) error {
	subject, original := h.subject, record
	record = slog.NewRecord(record.Time, record.Level, h.names.withNodeNames(record.Message), record.PC)
	original.Attrs(func(a slog.Attr) bool {
		h.names.addNamed(&record, readable(a))
		if isSubject(a) {
			subject = a.Value.String()
		}
		return true
	})
	if len(subject) >= idLength {
		s, _ := id.ParseStructure(subject[:idLength]) // the zero ID has no name
		if name := h.names.Label(s).Name; name != "" {
			record.AddAttrs(slog.String("structure_name", name))
		}
	}
	return h.Handler.Handle(ctx, record)
}

func (h *logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	attrs = slices.Clone(attrs)
	for i, a := range attrs {
		attrs[i] = readable(a)
	}
	next := &logHandler{h.Handler.WithAttrs(attrs), h.names, h.subject}
	if i := slices.IndexFunc(attrs, isSubject); i >= 0 {
		next.subject = attrs[i].Value.String()
	}
	return next
}

func (h *logHandler) WithGroup(name string) slog.Handler {
	return &logHandler{h.Handler.WithGroup(name), h.names, h.subject}
}
