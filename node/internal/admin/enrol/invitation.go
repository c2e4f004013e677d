package enrol

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"strings"
)

// invitePrefix is the prefix of an encoded invitation.
const invitePrefix = "qrj_"

// Invitation gives a new node's host the cluster's CA fingerprint, its API addresses and a
// single-use token.
type Invitation struct {
	Authority string   `json:"a"`
	API       []string `json:"u"`
	Token     string   `json:"t"`
}

// Encode returns the text that a person passes to the new host.
func (in Invitation) Encode() (string, error) {
	b, err := json.Marshal(in)
	return invitePrefix + base64.RawURLEncoding.EncodeToString(b), err
}

// decodeInvitation ignores white space, which terminals and mail add to long lines.
func decodeInvitation(text string) (in Invitation, err error) {
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(strings.Join(strings.Fields(text), ""), invitePrefix))
	if err != nil || json.Unmarshal(b, &in) != nil || in.Token == "" {
		return in, errors.New("invalid invitation: pass the complete text that quorate node add prints")
	}
	return in, nil
}
