package workers

import (
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestTheExampleOfStandardWebhooks(t *testing.T) {
	const (
		secret, other = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "whsec_b3RoZXI="
		id, body      = "msg_p5jXN8AQM9LWM0D4loKWxJek", `{"test": 2432232314}`
		signature     = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="
	)
	for name, test := range map[string]struct {
		secrets, id, body, signatures string
		age                           time.Duration
		refusal                       string
	}{
		"as it is":           {secret, id, body, signature, 0, ""},
		"several secrets":    {other + " " + secret, id, body, signature, 5 * time.Minute, ""},
		"several signatures": {secret, id, body, "v1,AAAA v1a,BBBB " + signature, -5 * time.Minute, ""},
		"another secret":     {other, id, body, signature, 0, "matches no secret"},
		"another id":         {secret, "msg_1", body, signature, 0, "matches no secret"},
		"another body":       {secret, id, body + " ", signature, 0, "matches no secret"},
		"another version":    {secret, id, body, "v2" + signature[2:], 0, "matches no secret"},
		"no signature":       {secret, id, body, "", 0, "not signed"},
		"too old":            {secret, id, body, signature, 301 * time.Second, "clocks"},
		"too new":            {secret, id, body, signature, -301 * time.Second, "clocks"},
	} {
		keys, err := ParseSecrets(strings.Fields(test.secrets))
		if err != nil {
			t.Fatal(err)
		}
		header := http.Header{"Webhook-Id": {test.id}, "Webhook-Timestamp": {"1614265330"}, "Webhook-Signature": {test.signatures}}
		err = keys.Verify(header, []byte(test.body), time.Unix(1614265330, 0).Add(test.age))
		if (err == nil) != (test.refusal == "") || err != nil && !strings.Contains(err.Error(), test.refusal) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
