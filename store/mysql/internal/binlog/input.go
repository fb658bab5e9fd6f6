package binlog

// input is bytes that are read from the front. A read past their end sets bad.
type input struct {
	b   []byte
	bad bool
}

func (in *input) take(n int) (b []byte) {
	in.bad = in.bad || n < 0 || n > len(in.b)
	if !in.bad {
		b, in.b = in.b[:n:n], in.b[n:]
	}
	return b
}

func (in *input) number(bytes int) (n int) {
	for i, b := range in.take(bytes) {
		n |= int(b) << (8 * i)
	}
	return n
}

// small reads a packed integer that fits into one byte.
func (in *input) small() int {
	n := in.number(1)
	in.bad = in.bad || n > 250
	return n
}
