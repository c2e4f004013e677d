package client

import (
	"compress/gzip"
	"context"
	"net/http"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/linkwire"
)

// LinkLease calls POST /v1/links/lease. It is part of the protocol of package link.
func (c *Client) LinkLease(ctx context.Context, in api.LinkLeaseRequest) (api.LinkLeases, error) {
	wait := seconds(in.WaitSeconds)
	if wait == 0 && in.MaxKiB > 0 {
		wait = api.LinkPollWait
	}
	return post[api.LinkLeases](ctx, c, requestTimeout+wait, "/v1/links/lease", in)
}

// compressRequest returns the body and headers of a link's request.
func compressRequest(ctx context.Context, body []byte, header []string) ([]byte, []string) {
	if !linkwire.Compresses(ctx) {
		return body, header
	}
	header = append(header, "Accept-Encoding", "gzip")
	if len(body) < linkwire.MinCompressedBytes {
		return body, header
	}
	return linkwire.Compress(body), append(header, "Content-Encoding", "gzip")
}

// readCompressed is like read for a response that may be compressed.
func (c *Client) readCompressed(at *endpoint, resp *http.Response, out any) error {
	if resp.Header.Get("Content-Encoding") == "gzip" {
		defer resp.Body.Close()
		plain, err := gzip.NewReader(resp.Body)
		if err != nil {
			return err
		}
		resp.Body = http.MaxBytesReader(nil, plain, linkwire.MaxResponseBytes)
	}
	return c.read(at, resp, out)
}

// CreateSiteToken creates the token of a site's next link file, and revokes the older ones now or at its first use.
func (c *Client) CreateSiteToken(ctx context.Context, name string, in api.NewSiteToken) (api.SiteEnrolment, error) {
	return post[api.SiteEnrolment](ctx, c, requestTimeout, "/v1/sites/"+segment(name)+"/tokens", in)
}
