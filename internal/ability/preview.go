package ability

import "context"

type shortPreviewKey struct{}

// WithShortPreview returns a context in which a preview with payloads ends early. It is for a
// caller that holds the whole list several times over, and has little memory.
func WithShortPreview(ctx context.Context) context.Context {
	return context.WithValue(ctx, shortPreviewKey{}, true)
}

// WantsShortPreview reports whether ctx comes from [WithShortPreview].
func WantsShortPreview(ctx context.Context) bool { return ctx.Value(shortPreviewKey{}) != nil }
