// Package exportsize lets a backup ask the engine for small exports, without a public option.
package exportsize

import "context"

type key struct{}

// Minimize returns a context whose exports are kept, so that a smaller one is worth a snapshot's transfer across the WAN.
func Minimize(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// IsMinimized reports whether a context comes from Minimize.
func IsMinimized(ctx context.Context) bool { return ctx.Value(key{}) != nil }
