package brokerapi

import "context"

type shortPreviewKey struct{}

// WithShortPreview returns a context in which a preview reads few payloads at a time, and ends early
// if it shows them. It is for a caller that has little memory, and holds the list several times over.
func WithShortPreview(ctx context.Context) context.Context {
	return context.WithValue(ctx, shortPreviewKey{}, true)
}

// WantsShortPreview reports whether ctx comes from [WithShortPreview].
func WantsShortPreview(ctx context.Context) bool { return ctx.Value(shortPreviewKey{}) != nil }
