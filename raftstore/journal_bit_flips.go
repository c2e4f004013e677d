package raftstore

// A hash chain cannot skip a record, so one unreadable record costs a store without peers the whole journal. But in
// records of this size, CRC32C identifies a single flipped bit, and never mistakes two flipped bits for one.

// maxCorrectedFrame limits the search for a flipped bit, whose cost is quadratic.
const maxCorrectedFrame = 32 << 10

// correctJournal rewrites in place the frames of a shard's journal that have one flipped bit. It reports whether
// all frames up to the checkpoint are now valid.
func (s *Survivor) correctJournal(shard uint32) bool {
	c, _, err := s.d.state.checkpoint(shard)
	if err != nil {
		return false
	}
	segments, _, err := openSegments(s.d.fs, s.d.path("journal"), shard, c.extent())
	if err != nil {
		return false
	}
	defer closeSegments(segments)
	for i, segment := range segments {
		end := c.journalBytes
		if i+1 < len(segments) {
			end = segments[i+1].start
		}
		if !segment.correct(end) {
			return false
		}
	}
	return true
}

// correct is correctJournal for one file, which ends at the journal offset end.
func (s *segment) correct(end int64) bool {
	for offset := s.start; ; {
		bad, _, err := new(journal).readSegment(s, offset, end, func(_, _ int64, _ []byte) bool { return true })
		if err == nil {
			return true
		}
		b := make([]byte, min(end-bad, maxCorrectedFrame))
		if _, err := s.file.ReadAt(b, bad-s.start); err != nil {
			return false
		}
		size := correctFrame(b)
		if size == 0 {
			return false
		}
		if _, err := s.file.WriteAt(b[:size], bad-s.start); err != nil || s.file.SyncData() != nil {
			return false
		}
		offset = bad + int64(size)
	}
}

// correctFrame flips the bit that makes the first frame in b valid. It returns the frame's size, or 0 if no bit does.
func correctFrame(b []byte) int {
	if _, size, _ := nextFrame(b); size > 0 {
		return size // only the earlier read was wrong
	}
	for bit := range 8 * len(b) {
		b[bit/8] ^= 1 << (bit % 8)
		if _, size, _ := nextFrame(b); size > 0 {
			return size
		}
		b[bit/8] ^= 1 << (bit % 8)
	}
	return 0
}
