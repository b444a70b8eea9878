package gossip

import (
	"context"
	"log/slog"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/internal/sys/oneport"
)

// An alias means nothing to a user. Wherever an address, an error or a log line leaves the package, its aliases are
// replaced by the names. That works on text, because memberlist puts addresses into texts of its own.

// aliasText matches an alias with or without a port, behind a character that cannot be part of an address.
var aliasText = regexp.MustCompile(`\[100::[0-9a-f:]+\]:\d+|(?:^|[^0-9a-f:\[])100::[0-9a-f:]*[0-9a-f]`)

// show replaces the aliases in a text.
func (r *routes) show(text string) string {
	if !strings.Contains(text, "100::") {
		return text
	}
	return aliasText.ReplaceAllStringFunc(text, func(match string) string {
		if address, err := netip.ParseAddrPort(match); err == nil {
			return r.showAddress(address)
		}
		start := strings.Index(match, "100::")
		alias, _ := netip.ParseAddr(match[start:])
		if to, known := r.find(alias); known {
			return match[:start] + to.host
		}
		return match[:start] + unknownName
	})
}

const unknownName = "unknown-name"

// showAddress returns host:port.
func (r *routes) showAddress(address netip.AddrPort) string {
	if !isAlias(address) {
		return address.String()
	}
	switch to, known := r.find(address.Addr()); {
	case !known:
		return joinHostPort(unknownName, address.Port())
	case to.ip.IsValid():
		return joinHostPort(to.host, address.Port()) + " (" + to.ip.String() + ")"
	default:
		return joinHostPort(to.host, address.Port())
	}
}

// showError replaces the aliases in an error's text. err may be nil.
func (r *routes) showError(err error) error {
	if err == nil {
		return nil
	}
	if text := r.show(err.Error()); text != err.Error() {
		return &shownError{text, err}
	}
	return err
}

type shownError struct {
	text  string
	cause error
}

// Error implements error.
func (e *shownError) Error() string { return e.text }

// Unwrap returns the original error, for errors.Is.
func (e *shownError) Unwrap() error { return e.cause }

// showingHandler replaces the aliases in log records.
type showingHandler struct {
	slog.Handler
	routes *routes
}

// Handle implements slog.Handler.
func (h showingHandler) Handle(ctx context.Context, record slog.Record) error {
	shown := slog.NewRecord(record.Time, record.Level, h.routes.show(record.Message), record.PC)
	for attr := range record.Attrs {
		switch value := attr.Value.Any().(type) {
		case string:
			attr = slog.String(attr.Key, h.routes.show(value))
		case error:
			attr = slog.Any(attr.Key, h.routes.showError(value))
		}
		shown.AddAttrs(attr)
	}
	return h.Handler.Handle(ctx, shown)
}

// toStored converts places for Config.Remember. A named node's is marked, because the name of a node with two
// ports stands beside its IP address, and must not be counted as a second node.
func (r *routes) toStored(places []string) []string {
	stored := slices.Clone(places)
	for i, place := range places {
		if address, _ := netip.ParseAddrPort(place); isAlias(address) {
			stored[i] = oneport.NamedPrefix + r.showAddress(address)
		}
	}
	slices.Sort(stored)
	return stored
}

// fromStored undoes toStored.
func (r *routes) fromStored(stored []string) []string {
	places := slices.Clone(stored)
	for i, place := range stored {
		if name, marked := strings.CutPrefix(place, oneport.NamedPrefix); marked {
			places[i] = r.hide(name)
		}
	}
	return places
}

// hide returns the alias for name:port, and any other address as it is.
func (r *routes) hide(address string) string {
	host, port, err := splitHostPort(address)
	if err != nil || !isName(host) {
		return address
	}
	return r.addSpelling(host, port).String()
}
