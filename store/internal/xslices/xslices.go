// Package xslices has what the standard package slices lacks.
package xslices

// Map returns the results of f for all items.
func Map[T, U any](items []T, f func(T) U) []U {
	out := make([]U, len(items))
	for i, item := range items {
		out[i] = f(item)
	}
	return out
}
