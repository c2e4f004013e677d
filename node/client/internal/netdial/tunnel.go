package netdial

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
)

// maxHeadBytes limits the header of a response to CONNECT or to the health check.
const maxHeadBytes = 64 << 10

// checkID is the request ID of the health check. A node returns it, unlike a proxy's own page.
const checkID = "quorate-route-check"

// credentialsError means that the proxy requires other credentials.
type credentialsError struct{ error }

// tunnel opens a connection to a node through a proxy.
func (d *Dialer) tunnel(ctx context.Context, p *proxy, addr string, conf *tls.Config) (net.Conn, error) {
	timeout, began := d.timeout(addr), time.Now()
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var check sync.WaitGroup
	var checkErr error
	if !d.isChecked(addr) { // on its own connection, because the caller's may use HTTP/2
		check.Go(func() { checkErr = d.checkTunnel(bounded, p, addr, conf) })
	}
	conn, err := d.openTunnel(bounded, p, addr, conf)
	if err != nil {
		cancel()
	}
	check.Wait()
	if err == nil && checkErr != nil {
		conn.Close()
		err = checkErr
	}
	d.setChecked(addr, err == nil)
	switch took := time.Since(began); {
	case err == nil:
		d.fitLookups(took)
		return conn, nil
	case took >= timeout:
		d.extendLookups(timeout)
		return nil, timeoutError{}
	}
	return nil, err
}

func (d *Dialer) isChecked(addr string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.checked[addr]
}

func (d *Dialer) setChecked(addr string, checked bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if checked {
		d.checked[addr] = true
	} else {
		delete(d.checked, addr)
	}
}

func (d *Dialer) openTunnel(ctx context.Context, p *proxy, addr string, conf *tls.Config) (net.Conn, error) {
	conn, err := d.dialProxy(ctx, "tcp", p.addr)
	if err == nil && p.secure {
		conn, err = secure(ctx, conn, p.addr, &tls.Config{MinVersion: tls.VersionTLS12})
	}
	if err != nil {
		return nil, err
	}
	head := "CONNECT " + addr + " HTTP/1.1\r\nHost: " + addr + "\r\n"
	if p.authorization != "" {
		head += "Proxy-Authorization: " + p.authorization + "\r\n"
	}
	status, _, err := exchange(ctx, conn, head)
	if err == nil && status/100 != 2 {
		err = fmt.Errorf("CONNECT returned status %d", status)
	}
	if status == http.StatusProxyAuthRequired || status == http.StatusUnauthorized {
		err = credentialsError{err}
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	if conf == nil {
		return conn, nil
	}
	return secure(ctx, conn, addr, conf)
}

// checkTunnel returns an error unless a tunnel leads to a node. With a verified certificate, it may also lead to a
// reverse proxy that hides the health check.
func (d *Dialer) checkTunnel(ctx context.Context, p *proxy, addr string, conf *tls.Config) error {
	if conf != nil {
		conf = conf.Clone()
		conf.NextProtos = slices.DeleteFunc(slices.Clone(conf.NextProtos), func(name string) bool { return name == "h2" })
		if !slices.Contains(conf.NextProtos, "http/1.1") {
			conf.NextProtos = append(conf.NextProtos, "http/1.1")
		}
	}
	conn, err := d.openTunnel(ctx, p, addr, conf)
	if err != nil {
		return err
	}
	defer conn.Close()
	status, header, err := exchange(ctx, conn, "HEAD /healthz HTTP/1.1\r\nHost: "+addr+"\r\nX-Request-Id: "+checkID+"\r\n")
	fromNode := header.Get("X-Request-Id") == checkID || header.Get("Content-Type") == "application/problem+json"
	plausible := slices.Contains([]int{http.StatusOK, http.StatusUnauthorized, http.StatusNotFound}, status)
	if err != nil || fromNode || conf != nil && plausible {
		return err
	}
	return fmt.Errorf("/healthz returned status %d, but not from a node", status)
}

// exchange sends a request without a body, and returns the status and the header of the response. Its buffer swallows
// no data of a tunnel, because a node waits for the client.
func exchange(ctx context.Context, conn net.Conn, head string) (status int, header http.Header, err error) {
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	var resp *http.Response
	if _, err = io.WriteString(conn, head+"\r\n"); err == nil {
		resp, err = http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxHeadBytes)), &http.Request{Method: http.MethodHead})
	}
	switch {
	case !stop():
		return 0, nil, ctx.Err()
	case errors.As(err, new(*net.OpError)):
		return 0, nil, err
	case err != nil: // it would quote the response, which may echo the credentials
		return 0, nil, errors.New("no HTTP response")
	}
	return resp.StatusCode, resp.Header, resp.Body.Close()
}
