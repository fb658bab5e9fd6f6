package connstr

// The property tests are in an external package, because they import a driver's parser that imports this one.
var (
	Control        = control
	LibpqSeparator = libpqSeparator
	Escape         = escape
)
