// Package cause carries, in a context, the reason that the log gives for raising a structure's feature level.
package cause

import "context"

type key struct{}

// With returns a context that names the feature that needs the level.
func With(ctx context.Context, feature string) context.Context {
	return context.WithValue(ctx, key{}, feature)
}

// Of returns the feature that With has named.
func Of(ctx context.Context) string {
	if feature, ok := ctx.Value(key{}).(string); ok {
		return feature
	}
	return "RequireFeatureLevel"
}
