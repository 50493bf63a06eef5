// Cases with TLS, the JSON gateway, the plain HTTP routes and the v2 API.

package main

import (
	"bufio"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strings"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

const gzipMagic = "\x1f\x8b"

var httpGroups = []group{
	tlsGroup("ec", launcher.ECDSA),
	tlsGroup("rsa", launcher.RSA),
	{name: "json", n: 2000, fill: oneVersion, cases: []testCase{
		reads("get", constant, 300, func(b *bed) {
			b.post("/v3/kv/range", `{"key":%q}`, base64Of(key(0))).has(base64Of(b.store.firstValue))
		}),
		writes("put", constant, 500, func(b *bed) { b.putJSON(key(0), value(0)) }),
		writes("put of 500 kB", constant, 10, func(b *bed) { b.putJSON("big", input.value(0, 500_000)) }),
		reads("whole prefix", linear, 10, func(b *bed) {
			b.post("/v3/kv/range", "{%s}", jsonPrefix).has(base64Of(key(b.n - 1))).hasBytes(b.n * input.valueSize)
		}),
		reads("keys only", linear, 10, func(b *bed) {
			b.post("/v3/kv/range", `{%s,"keys_only":true}`, jsonPrefix).has(base64Of(key(b.n - 1)))
		}),
		reads("watch catches up", linear, 5, watchJSON),
	}},
	{name: "http", fill: func(b *bed) { b.fill(1000, value); getOne(b) }, cases: []testCase{
		reads("metrics", constant, 50, page("/metrics", "# TYPE")),
		reads("metrics with gzip", constant, 50, page("/metrics", gzipMagic, "Accept-Encoding", "gzip")),
		reads("health", constant, 300, page("/health", `"true"`)),
		reads("readyz on a new connection", constant, 300, page("/readyz", "ok", "Connection", "close")),
		reads("livez", constant, 300, page("/livez", "ok")),
		reads("version", constant, 300, page("/version", "etcdserver")),
	}},
	{name: "v2", n: 1000, needsV2: true, configure: withFlags("--enable-v2"), fill: fillV2, cases: []testCase{
		reads("get", constant, 300, getV2("")),
		reads("quorum get", constant, 200, getV2("?quorum=true")),
		writes("set", constant, 500, func(b *bed) { b.setV2(0) }),
		reads("recursive get", linear, 30, func(b *bed) {
			b.request(http.MethodGet, "/v2/keys/app?recursive=true&sorted=true", "").has(key(b.n - 1))
		}),
		writesOnce("recursive delete", func(b *bed) {
			b.request(http.MethodDelete, "/v2/keys/app?recursive=true", "").has(`"delete"`)
		}),
	}},
}

func tlsGroup(name string, keyType launcher.KeyType) group {
	keys := func() int { return 10_000_000 / input.valueSize }
	configure := func(b *bed) {
		b.cluster.KeyType = keyType
		b.cluster.UseTLS("root")
	}
	return group{name: "tls-" + name, configure: configure, fill: func(b *bed) { b.fill(keys(), value) }, cases: []testCase{
		reads("handshake and /version", constant, 100, shakeHands),
		reads("get", constant, 300, getOne),
		reads("list of 10 MB", constant, 5, func(b *bed) { b.expectFirst(b.list(keys()), keys()) }),
	}}
}

func shakeHands(b *bed) {
	connection := step.Must(tls.Dial("tcp", b.member.Address(), b.cluster.ClientConfig.TLS))
	defer connection.Close()
	step.Must(io.WriteString(connection, "GET /version HTTP/1.0\r\n\r\n"))

	// A server may close the connection without an alert.
	var response output
	io.Copy(&response, connection)
	response.has("etcdserver")
}

// open takes a URL or a path of the member, and the names and values of headers in turn.
func (b *bed) open(method, url, body string, headers ...string) io.ReadCloser {
	if url[0] == '/' {
		url = b.member.ClientURL() + url
	}
	request := step.Must(http.NewRequestWithContext(b.ctx, method, url, strings.NewReader(body)))
	for at := 0; at < len(headers); at += 2 {
		request.Header.Set(headers[at], headers[at+1])
	}

	response := step.Must(b.http.Do(request))
	if response.StatusCode >= http.StatusMultipleChoices {
		defer response.Body.Close()
		panic(fmt.Errorf("%s: %s: %.200s", url, response.Status, step.Must(io.ReadAll(response.Body))))
	}
	return response.Body
}

func (b *bed) request(method, url, body string, headers ...string) *output {
	response := b.open(method, url, body, headers...)
	defer response.Close()
	out := &output{}
	step.Must(io.Copy(out, response))
	return out
}

// page returns a case that gets the path, and expects the text in the response.
func page(path, text string, headers ...string) func(*bed) {
	return func(b *bed) { b.request(http.MethodGet, path, "", headers...).has(text) }
}

func base64Of(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

var jsonPrefix = fmt.Sprintf(`"key":%q,"range_end":%q`, base64Of(prefix), base64Of(prefixEnd))

func (b *bed) post(path, format string, args ...any) *output {
	return b.request(http.MethodPost, path, fmt.Sprintf(format, args...))
}

func (b *bed) putJSON(key, value string) {
	b.post("/v3/kv/put", `{"key":"%s","value":"%s"}`, base64Of(key), base64Of(value)).has("revision")
}

func watchJSON(b *bed) {
	body := b.open(http.MethodPost, "/v3/watch", fmt.Sprintf(`{"create_request":{%s,"start_revision":1}}`, jsonPrefix))
	defer body.Close()
	lines := bufio.NewReader(body)
	for seen := 0; seen < b.n; {
		seen += strings.Count(step.Must(lines.ReadString('\n')), `"kv"`)
	}
}

func fillV2(b *bed) { step.Parallel(32, b.n, b.setV2) }

// setV2 writes text, because the v2 API cannot return other bytes.
func (b *bed) setV2(number int) {
	form := "value=" + jsonValue(number, input.valueSize/5)
	b.request(http.MethodPut, "/v2/keys"+key(number), form, "Content-Type", "application/x-www-form-urlencoded").has(`"set"`)
}

func getV2(query string) func(*bed) {
	return func(b *bed) { b.request(http.MethodGet, "/v2/keys"+key(0)+query, "").has(key(0)) }
}
