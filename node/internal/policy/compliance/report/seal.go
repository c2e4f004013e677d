package report

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/proof"
)

// A seal is the base64 of a record proof, after the proof's SHA-256. That checksum makes a damaged signature an
// error even if the remaining ones would suffice. A page has the seal in its last line, and JSON in a member.
const (
	sealStart    = "<!-- quorate seal "
	sealEnd      = " -->"
	sealMember   = "seal"
	headerMember = "parameters"
)

// content is what reading a whole report yields.
type content struct {
	digest [32]byte // of everything except the seal
	header *Header  // nil in version 1
	seal   string
	isJSON bool
}

// seal copies a complete report to out, and adds its seal.
func seal(out io.Writer, whole *spool, isJSON bool, record func([32]byte) ([]byte, error)) error {
	in, err := whole.reader()
	if err != nil {
		return err
	}
	c, err := read(io.NewSectionReader(in, 0, in.Size()), nil)
	if err != nil {
		return err
	}
	recordProof, err := record(c.digest)
	if err != nil {
		return err
	}
	sum := sha256.Sum256(recordProof)
	encoded := base64.StdEncoding.EncodeToString(append(sum[:], recordProof...))
	size, end := in.Size(), sealStart+encoded+sealEnd+"\n"
	if isJSON {
		size, end = size-int64(len(jsonEnd)), fmt.Sprintf(",\n%q:%q%s", sealMember, encoded, jsonEnd)
	}
	_, err = io.Copy(out, io.MultiReader(io.LimitReader(in, size), strings.NewReader(end)))
	return err
}

// ErrChanged means that a report is not as it was generated.
var ErrChanged = errors.New("the report was changed after it was generated")

// open verifies the seal, and returns its record and the checkpoint that covers it.
func (c *content) open(keys []string, need int) (*ledger.Record, proof.Signed, error) {
	b, err := base64.StdEncoding.DecodeString(c.seal)
	if err != nil || len(b) < sha256.Size || base64.StdEncoding.EncodeToString(b) != c.seal || sha256.Sum256(b[sha256.Size:]) != [32]byte(b) {
		return nil, proof.Signed{}, fmt.Errorf("%w: its signature is damaged", ErrChanged)
	}
	r, signed, err := proof.VerifyRecord(b[sha256.Size:], nil, keys, need)
	if err == nil && (r.Verb != ledger.VerbReport || r.ResultDigest != c.digest) {
		err = fmt.Errorf("%w: its content is not what the cluster signed", ErrChanged)
	}
	return r, signed, err
}

// read reads a page or a JSON report. It passes each line of a page to the function line, which may be nil.
func read(report io.Reader, line func(string) error) (content, error) {
	in := bufio.NewReaderSize(report, 64<<10)
	if start, _ := in.Peek(PageStart); bytes.HasPrefix(bytes.TrimSpace(start), []byte("{")) {
		return readJSON(in)
	}
	var c content
	h, ended := sha256.New(), false
	for {
		s, err := in.ReadString('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return c, err
		}
		if s == "" {
			break
		}
		if c.seal != "" {
			return c, fmt.Errorf("%w: text follows its signature", ErrChanged)
		}
		if rest, whole := strings.CutSuffix(s, "\n"); whole {
			s = strings.TrimSuffix(rest, "\r") // browsers ignore the kind of line ending too
		}
		if encoded, is := between(s, sealStart, sealEnd); is && encoded != "" {
			c.seal = encoded
			continue
		}
		if encoded, is := between(s, headerStart, `">`); is && c.header == nil {
			b, _ := base64.StdEncoding.DecodeString(encoded) // Unmarshal fails for what is left
			if json.Unmarshal(b, &c.header) != nil {
				return c, fmt.Errorf("%w: its header is damaged", ErrChanged)
			}
		}
		if line != nil {
			if err := line(s); err != nil {
				return c, err
			}
		}
		h.Write([]byte(s + "\n"))
		ended = ended || s == pageEnd
	}
	if h.Sum(c.digest[:0]); !ended {
		return c, errors.New("the report is truncated")
	}
	return c, nil
}

func between(s, prefix, suffix string) (string, bool) {
	s, starts := strings.CutPrefix(s, prefix)
	s, ends := strings.CutSuffix(s, suffix)
	return s, starts && ends
}

// readJSON reads a JSON report. Its digest does not depend on white space, escapes or the order of members,
// because clients store JSON in their own way.
func readJSON(in io.Reader) (c content, err error) {
	c.isJSON = true
	d := json.NewDecoder(in)
	d.UseNumber()
	if _, err = d.Token(); err == nil {
		c.digest, err = hashMembers(d, func(name string) (sum [32]byte, skip bool, err error) {
			switch {
			case name == sealMember && c.seal == "":
				if err = d.Decode(&c.seal); err == nil && c.seal == "" {
					err = errors.New("its signature is empty")
				}
				return sum, true, err
			case name == headerMember:
				var raw json.RawMessage
				if err = d.Decode(&raw); err == nil {
					err = json.Unmarshal(raw, &c.header)
				}
				if err != nil {
					return sum, false, err
				}
				inner := json.NewDecoder(bytes.NewReader(raw))
				inner.UseNumber()
				sum, err = hashValue(inner, 1)
			default:
				sum, err = hashValue(d, 1)
			}
			return sum, false, err
		})
	}
	if _, end := d.Token(); err == nil && !errors.Is(end, io.EOF) {
		err = errors.New("text follows its end")
	}
	if err != nil {
		return c, fmt.Errorf("%w: %w", ErrChanged, err)
	}
	if c.header == nil {
		return c, errors.New("the file is not a compliance report")
	}
	return c, nil
}

// maxDepth is deeper than any report.
const maxDepth = 16

// hashValue returns the SHA-256 of a type byte and the content of the next value.
func hashValue(d *json.Decoder, depth int) (sum [32]byte, err error) {
	t, err := d.Token()
	switch {
	case err != nil:
		return sum, err
	case depth > maxDepth:
		return sum, errors.New("it is nested too deeply")
	case t == json.Delim('{'):
		return hashMembers(d, func(string) ([32]byte, bool, error) {
			sum, err := hashValue(d, depth+1)
			return sum, false, err
		})
	case t == json.Delim('['):
		h := sha256.New()
		for h.Write([]byte("[")); d.More(); h.Write(sum[:]) {
			if sum, err = hashValue(d, depth+1); err != nil {
				return sum, err
			}
		}
		_, err = d.Token()
		return [32]byte(h.Sum(nil)), err
	case t == nil:
		t = json.Number("null")
	}
	if s, ok := t.(string); ok {
		return sha256.Sum256([]byte(`"` + s)), nil
	}
	return sha256.Sum256(fmt.Append([]byte("="), t)), nil
}

// hashMembers returns the digest of an object whose opening brace has been read. The function value reads one value.
func hashMembers(d *json.Decoder, value func(name string) (sum [32]byte, skip bool, err error)) ([32]byte, error) {
	var members [][]byte
	for d.More() {
		t, err := d.Token()
		if err != nil {
			return [32]byte{}, err
		}
		name, _ := t.(string) // the decoder accepts nothing else here
		sum, skip, err := value(name)
		if err != nil {
			return sum, err
		}
		if key := sha256.Sum256([]byte(name)); !skip {
			members = append(members, append(key[:], sum[:]...))
		}
	}
	_, err := d.Token()
	slices.SortFunc(members, bytes.Compare)
	return sha256.Sum256(append([]byte("{"), bytes.Join(members, nil)...)), err
}
