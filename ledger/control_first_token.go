package ledger

// FirstTokenPut creates a token only if the cluster has none, and at most once in the life of the
// cluster. Nodes can therefore propose it at every start without reviving a revoked token. The
// outcome is [Exists] if it creates nothing.
type FirstTokenPut struct {
	Hash       [32]byte
	Name, Role string
	By         string
}

func (*FirstTokenPut) kind() kind { return kindFirstTokenPut }

// Append implements Command.
func (c *FirstTokenPut) Append(dst []byte) []byte {
	dst = append(appendHead(dst, kindFirstTokenPut), c.Hash[:]...)
	return appendString(appendString(appendString(dst, c.Name), c.Role), c.By)
}

func (c *FirstTokenPut) read(r *reader) {
	r.fixed(c.Hash[:])
	c.Name, c.Role, c.By = r.string(), r.string(), r.string()
}

// FirstTokenDecided reports whether a [FirstTokenPut] has been applied.
func (c *Control) FirstTokenDecided() bool {
	s, _ := c.settings.value("")
	return s.firstToken
}

func (c *Control) firstTokenPut(x *FirstTokenPut) Outcome {
	put := &TokenPut{Hash: x.Hash, Name: x.Name, Roles: []string{x.Role}, By: x.By}
	if detail := put.bad(); detail != "" {
		return invalid(detail)
	}
	s, _ := c.settings.value("")
	first := !s.firstToken && len(c.tokens.rows) == 0
	if !s.firstToken {
		s.firstToken = true
		c.settings.put(&s)
	}
	if !first {
		return Outcome{Code: Exists, Detail: "the cluster has had a token before"}
	}
	return c.tokenPut(put)
}
