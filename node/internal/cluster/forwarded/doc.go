// Package forwarded detects proxies, and reads the X-Forwarded headers of a reverse proxy.
package forwarded
