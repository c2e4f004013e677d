package wal

// Lost returns the corruption that made Open truncate durable data under Config.Salvage, or nil.
// Every Open reports the same error until Discard is called, so that the caller can first record
// the loss.
func (l *Log) Lost() error { return l.lost }

// Discard zeroes the data after the end of a salvaged log. All appended batches must be durable,
// and no Append may run concurrently.
func (l *Log) Discard() error {
	if l.lost == nil {
		return nil
	}
	s := l.file
	for at := l.mu.end + headBytes - s.start; at < s.filled; {
		n, err := s.file.WriteAt(zeros[:min(int64(len(zeros)), s.filled-at)], at)
		if err != nil {
			return err
		}
		at += int64(n)
	}
	l.lost = nil
	return l.sync()
}
