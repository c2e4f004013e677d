// Package forwarded reads the X-Forwarded headers of a reverse proxy.
package forwarded
