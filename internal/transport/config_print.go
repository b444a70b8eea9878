package transport

import (
	"fmt"
	"log/slog"

	"github.com/copycat-replication/copycat/internal/text/redact"
)

// String returns the configuration on one line, without keys.
func (c *Config) String() string {
	if c == nil {
		return "<nil>"
	}
	return redact.String(*c)
}

// Format implements fmt.Formatter: every verb prints what String returns.
func (c Config) Format(f fmt.State, verb rune) { redact.Format(f, verb, c) }

// LogValue implements slog.LogValuer: it logs the fields without keys. encoding/json is not
// affected, so a stored Config keeps its keys.
func (c Config) LogValue() slog.Value { return redact.LogValue(c) }
