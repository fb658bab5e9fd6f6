package storeapi

import (
	"errors"
)

// ErrPollingOnly is wrapped by the error of a store's Listen or Tail if its kind of server can only
// be polled. That is no fault, unless tail mode was asked for.
var ErrPollingOnly = errors.New("can only be polled")
