package place

// Told lets a broker that a Go program has made tell its place. The broker embeds it under an
// unexported alias, so that the public API gains nothing.
type Told struct{ at Place }

// Tell takes a broker's kind and URL. Without a URL, as if that is in a file, it tells only of a kind that binds nothing.
func Tell(kind, url string) Told {
	at := New(kind, HostsIn(url))
	if at.Hosts == "" && at.binds() {
		return Told{}
	}
	return Told{at}
}

func (t Told) place() Place { return t.at }

// Of returns the place that a broker tells, or the zero value.
func Of(broker any) Place {
	if b, ok := broker.(interface{ place() Place }); ok {
		return b.place()
	}
	return Place{}
}
