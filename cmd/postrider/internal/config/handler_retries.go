package config

import "github.com/postrider/postrider/internal/handlerretry"

// HandlerScheme is that of the broker which stands for the handler of a relay's parent process.
const HandlerScheme = "handler"

// UseHandlerRetries gives each route the default retries of a handler.
func (c *Config) UseHandlerRetries() {
	for i := range c.Routes {
		c.Routes[i].MaxAttempts = handlerretry.MaxAttempts
		c.Routes[i].Retry.Longest = Duration(handlerretry.LongestWait)
	}
}

// SetMaxAttempts applies a flag.
func (h *Handler) SetMaxAttempts(attempts int) {
	h.MaxAttempts = attempts
	h.attemptsSet = true
}

// noteGiven is told each field for which the file or the environment has a value.
func (h *Handler) noteGiven(field string) {
	switch field {
	case "max_attempts":
		h.attemptsSet = true
	case "retry":
		h.waitsSet = true
	}
}

// completeRetries fills in the attempts and the waits, of which each default depends on the other.
func (h *Handler) completeRetries() {
	switch {
	case h.attemptsSet:
	case h.waitsSet:
		h.SetMaxAttempts(handlerretry.ShortAttempts)
	default:
		h.SetMaxAttempts(handlerretry.MaxAttempts)
		h.Retry.Longest = Duration(handlerretry.LongestWait)
	}
	h.Retry.complete()
	h.waitsSet = true
}
