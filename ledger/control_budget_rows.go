package ledger

func (x *Budget) append(dst []byte) []byte {
	dst = appendString(appendString(appendString(appendString(dst, x.Name), x.Credential), x.Fleet), x.Agent)
	dst = appendBool(dst, x.Each)
	for _, limit := range x.Limits[1:] {
		dst = appendUint(dst, limit)
	}
	return appendInt(appendString(dst, x.By), x.Millis)
}

func (x *Budget) read(r *reader) {
	x.Name, x.Credential, x.Fleet, x.Agent, x.Each = r.string(), r.string(), r.string(), r.string(), r.bool()
	for i := range x.Limits[1:] {
		x.Limits[i+1] = r.uint()
	}
	x.By, x.Millis = r.string(), r.int()
}

func (s *Share) append(dst []byte) []byte {
	dst = append(appendString(appendString(dst, s.Budget), s.Of), uint8(s.Meter))
	dst = appendUint(appendUint(appendInt(dst, s.Window), s.Drawn), uint64(len(s.Nodes)))
	for _, d := range s.Nodes {
		dst = appendInt(appendUint(appendUint(appendUint(appendUint(dst, d.Node), d.Number), d.Got), d.Held), d.EndMillis)
	}
	return dst
}

func (s *Share) read(r *reader) {
	s.Budget, s.Of, s.Meter = r.string(), r.string(), Meter(r.u8())
	s.Window, s.Drawn = r.int(), r.uint()
	for range r.count(minNodeDrawBytes) {
		s.Nodes = append(s.Nodes, NodeDraw{r.uint(), r.uint(), r.uint(), r.uint(), r.int()})
	}
}

// spendingRow encodes a call count, spend, budget or share row. It returns nil for a deleted row.
func (c *Control) spendingRow(d rowName, b []byte) []byte {
	switch d.prefix {
	case rowCalls:
		return c.callCountRow(d.name, b)
	case rowSpend:
		return c.spendRow(d.name, b)
	case rowBudget:
		if i, ok := c.budgetAt(d.name); ok {
			return c.budgets[i].append(b)
		}
	case rowShare:
		if i, ok := c.shareAt(d.name); ok {
			return c.shares[i].append(b)
		}
	}
	return nil
}

func (c *Control) restoreSpending(prefix byte, r *reader) (name string) {
	switch prefix {
	case rowCalls:
		return c.restoreCallCount(r)
	case rowSpend:
		return c.restoreSpend(r)
	case rowBudget:
		x := new(Budget)
		x.read(r)
		c.budgets = append(c.budgets, x)
		return x.Name
	}
	s := new(Share)
	s.read(r)
	c.shares = append(c.shares, s)
	return s.row()
}

// spendingDigest returns h unchanged if there are no calls or budgets.
func (c *Control) spendingDigest(h uint64) uint64 {
	for _, x := range c.callCounts {
		h = mix(mix(h, x.node), x.number)
	}
	var buf []byte
	for _, x := range c.spends {
		buf = x.append(buf[:0])
		h = hashBytes(h, buf)
	}
	for _, x := range c.budgets {
		buf = x.append(buf[:0])
		h = hashBytes(h, buf)
	}
	for _, x := range c.shares {
		buf = x.append(buf[:0])
		h = hashBytes(h, buf)
	}
	return h
}
