package ledger

// Reserve requests a reservation, which is either granted immediately or queued. Repeating a
// request extends the existing reservation. The ledger sets Epoch and the later fields of
// [Reservation], so they are not encoded.
type Reserve struct {
	Reservation
	Now bool // fail instead of queueing
}

func (*Reserve) kind() kind { return kindReserve }

// Append implements Command.
func (c *Reserve) Append(dst []byte) []byte {
	return appendBool(c.Reservation.appendRequest(appendHead(dst, kindReserve)), c.Now)
}

func (c *Reserve) read(r *reader) {
	c.readRequest(r)
	c.Now = r.bool()
}

// Prolong extends a held or queued reservation to Millis from now.
type Prolong struct {
	ID     TaskID
	Millis int64
}

func (*Prolong) kind() kind { return kindProlong }

// Append implements Command.
func (c *Prolong) Append(dst []byte) []byte {
	return appendInt(append(appendHead(dst, kindProlong), c.ID[:]...), c.Millis)
}

func (c *Prolong) read(r *reader) {
	r.fixed(c.ID[:])
	c.Millis = r.int()
}

// Unreserve releases reservations.
type Unreserve struct {
	IDs    []TaskID // at most 1,024
	By     string
	Reason string
}

func (*Unreserve) kind() kind { return kindUnreserve }

// Append implements Command.
func (c *Unreserve) Append(dst []byte) []byte {
	return appendString(appendString(appendIDs(appendHead(dst, kindUnreserve), c.IDs), c.By), c.Reason)
}

func (c *Unreserve) read(r *reader) { c.IDs, c.By, c.Reason = readIDs(r), r.string(), r.text() }

// ReservationsDue releases up to 1,024 expired reservations. The shard leader proposes it.
type ReservationsDue struct{}

func (*ReservationsDue) kind() kind { return kindReservationsDue }

// Append implements Command.
func (*ReservationsDue) Append(dst []byte) []byte { return appendHead(dst, kindReservationsDue) }

func (*ReservationsDue) read(*reader) {}

const (
	reservationShared = 1 << iota
	reservationStrict
	reservationTask // a 16-byte task ID is present
	reservationAcross
	reservationEnd
)

// appendRequest appends the request fields: ID (16 bytes), flags u8, fleet, repository, tree, agent,
// session, reason, optional task (16 bytes), duration, trust, and each Thing's name and key. A key
// equal to its name is encoded as empty.
func (x *Reservation) appendRequest(dst []byte) []byte {
	var flags uint8
	for i, on := range []bool{x.Shared, x.Strict, !x.Task.IsZero(), x.Across} {
		if on {
			flags |= 1 << i
		}
	}
	dst = append(append(dst, x.ID[:]...), flags)
	for _, s := range [...]string{x.Fleet, x.Repository, x.Tree, x.Agent, x.Session, x.Reason} {
		dst = appendString(dst, s)
	}
	if !x.Task.IsZero() {
		dst = append(dst, x.Task[:]...)
	}
	dst = appendUint(appendUint(appendInt(dst, x.Millis), uint64(x.Trust)), uint64(len(x.Things)))
	for i := range x.Things {
		key := x.Things[i].Key
		if key == x.Things[i].Name {
			key = ""
		}
		dst = appendString(appendString(dst, x.Things[i].Name), key)
	}
	return dst
}

func (x *Reservation) readRequest(r *reader) {
	r.fixed(x.ID[:])
	flags := r.u8()
	if flags >= reservationEnd {
		r.fail("unknown reservation flags")
	}
	x.Shared, x.Strict, x.Across = flags&reservationShared != 0, flags&reservationStrict != 0, flags&reservationAcross != 0
	for _, s := range [...]*string{&x.Fleet, &x.Repository, &x.Tree, &x.Agent, &x.Session} {
		*s = r.string()
	}
	x.Reason = r.text()
	if flags&reservationTask != 0 {
		if r.fixed(x.Task[:]); x.Task.IsZero() {
			r.fail("empty task")
		}
	}
	x.Millis, x.Trust = r.int(), r.uint32()
	if n := r.count(2); n > 0 {
		x.Things = make([]Thing, n)
	}
	for i := range x.Things {
		t := &x.Things[i]
		t.Name, t.Key = r.string(), r.string()
		if t.Key == t.Name && t.Key != "" {
			r.fail("the key repeats the name")
		} else if t.Key == "" {
			t.Key = t.Name
		}
	}
}
