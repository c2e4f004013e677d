package join

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/control"
)

// DescribeKeys returns the fingerprints of the signing key and of the retired keys, newest first. They
// are public: the API presents the same CAs to every client.
func DescribeKeys(own string, rekeys []control.Rekey) string {
	list := []string{own}
	for _, x := range slices.Backward(rekeys) {
		if x.Stage != control.RekeySpread && len(list) <= control.MaxRekeys { // gossip limits the text
			list = append(list, x.From)
		}
	}
	return strings.Join(list, " ")
}

var fingerprint = regexp.MustCompile(`^sha256:[\w+/=-]{1,64}$`)

// WrongKey explains why a seed has rejected the key with the fingerprint own. described is the seed's result of
// DescribeKeys. outdated is true if the seed's cluster has replaced that key.
func WrongKey(own, seed, described string) (outdated bool, _ error) {
	const remedy = "put the cluster's current key into the file that --cluster-key names; a copy of a member's cluster.key works"
	switch keys := strings.Fields(described); {
	case len(keys) == 0 || !fingerprint.MatchString(keys[0]):
		return false, fmt.Errorf("the node at %s does not accept this node's cluster key %s, which is wrong or was replaced by rotate-key: %s", seed, own, remedy)
	case slices.Contains(keys[1:], own):
		return true, fmt.Errorf("this node's cluster key %s is outdated: rotate-key replaced it, and the node at %s uses %s: %s", own, seed, keys[0], remedy)
	default:
		return false, fmt.Errorf("wrong cluster key: this node has %s, but the node at %s uses %s: %s", own, seed, keys[0], remedy)
	}
}
