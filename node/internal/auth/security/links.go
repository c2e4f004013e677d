package security

import "github.com/quorate/quorate/node/internal/cluster/pki"

// linksFile caches the cross-signed CA certificates of past key rotations. The control shard has the
// originals, but the API accepts connections before a restarted node has read them.
const linksFile = "cluster-links.pem"

// Links returns the cached cross-signed certificates, or nil if there are none or they are unreadable.
func (d Dir) Links() [][]byte {
	b, _, _ := d.read(linksFile)
	return pki.DecodePEM(b)
}

// SaveLinks caches the cross-signed certificates.
func (d Dir) SaveLinks(links [][]byte) error { return d.write(linksFile, pki.EncodePEM(links)) }
