package ledger

// Since Format3.
const kindBackupReport kind = 219

// BackupResource is the kind of the resources that [BackupReport] stores.
const BackupResource = "backup"

// BackupReport records that a backup succeeded or failed. It writes an audit record, and stores the
// report as a resource, in place of the earlier one with that name.
type BackupReport struct {
	Name    string // of the resource
	Request uint64 // see ResourcePut
	JSON    []byte
	By      string
	Failed  bool
	Detail  string // for the audit record
}

func (*BackupReport) kind() kind { return kindBackupReport }

// Append implements Command.
func (c *BackupReport) Append(dst []byte) []byte {
	dst = appendBytes(appendUint(appendString(appendHead(dst, kindBackupReport), c.Name), c.Request), c.JSON)
	return appendString(appendBool(appendString(dst, c.By), c.Failed), c.Detail)
}

func (c *BackupReport) read(r *reader) {
	*c = BackupReport{r.string(), r.uint(), r.bytes(), r.string(), r.bool(), r.string()}
}

func (c *Control) backupReport(x *BackupReport) Outcome {
	put := &ResourcePut{ResourceID: ResourceID{Kind: BackupResource, Name: x.Name}, Expect: AnyRevision, Request: x.Request, JSON: x.JSON, By: x.By}
	return c.storeResource(put, func(stored *Resource) {
		verb := VerbBackup
		if x.Failed {
			verb = VerbBackupFailed
		}
		c.record(Record{Verb: verb, Actor: x.By, ResultDigest: digest(stored.JSON), Detail: cut(c.journal.recordText(x.Detail), maxDetailBytes)})
	})
}
