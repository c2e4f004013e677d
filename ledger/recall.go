package ledger

// Recall looks up a task by idempotency key and behaves like a repeated [Declare]. If the task does
// not exist, the outcome is [NotFound] and nothing changes. Rules apply only to new intents, so a
// node proposes Recall before it rejects a declaration.
type Recall struct {
	Fleet, Key            string
	RequestHash           [32]byte
	Agent, Node, Instance string // as in Declare, for self-performed tasks
}

func (*Recall) kind() kind { return kindRecall }

// Append implements Command.
func (c *Recall) Append(dst []byte) []byte {
	dst = appendString(appendString(appendHead(dst, kindRecall), c.Fleet), c.Key)
	dst = append(dst, c.RequestHash[:]...)
	return appendString(appendString(appendString(dst, c.Agent), c.Node), c.Instance)
}

func (c *Recall) read(r *reader) {
	c.Fleet, c.Key = r.string(), r.string()
	r.fixed(c.RequestHash[:])
	c.Agent, c.Node, c.Instance = r.string(), r.string(), r.string()
}

func (t *Tasks) recall(c *Recall) Outcome {
	if c.Key == "" || len(c.Key) > maxKeyBytes || max(len(c.Fleet), len(c.Agent), len(c.Node), len(c.Instance)) > maxNameBytes {
		return Outcome{Code: Invalid, Detail: "the key is missing, or a name is too long"}
	}
	fleet, name := []byte(c.Fleet), []byte(c.Key)
	key := keyHash(fleet, name)
	e := t.findByKeyOrID(fleet, name, &key)
	if e == nil {
		return Outcome{Code: NotFound}
	}
	return t.replayDeclaration(e.id, &Declare{RequestHash: c.RequestHash, Agent: c.Agent, Node: c.Node, Instance: c.Instance})
}
