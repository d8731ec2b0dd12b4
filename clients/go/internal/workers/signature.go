package workers

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// signatureTolerance is how far the timestamp of a request may be from the clock, in both directions.
const signatureTolerance = 5 * time.Minute

// SigningKeys verify symmetric signatures of Standard Webhooks: https://www.standardwebhooks.com.
type SigningKeys [][]byte

// ParseSecrets decodes secrets of the form whsec_BASE64. An error never quotes one.
func ParseSecrets(secrets []string) (keys SigningKeys, _ error) {
	for i, secret := range secrets {
		text := strings.TrimPrefix(strings.TrimSpace(secret), "whsec_")
		key, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(text, "="))
		if err != nil || len(key) == 0 {
			return nil, fmt.Errorf("secret %d is empty or not valid; pass a line of the secret file, which is whsec_ and base64", i+1)
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// Verify fails unless the request is recent, and one of its signatures was made with one of the keys.
func (keys SigningKeys) Verify(header http.Header, body []byte, now time.Time) error {
	id, timestamp, signatures := header.Get("Webhook-Id"), header.Get("Webhook-Timestamp"), header.Get("Webhook-Signature")
	seconds, err := strconv.ParseInt(timestamp, 10, 64)
	if err != nil || id == "" || signatures == "" {
		return errors.New("the request is not signed; run `willow item work` with --secret-file")
	}
	if now.Sub(time.Unix(seconds, 0)).Abs() > signatureTolerance {
		return errors.New("the timestamp of the request is off by more than 5 minutes; check the clocks of both machines")
	}
	for _, key := range keys {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(id + "." + timestamp + "."))
		mac.Write(body)
		expected := []byte("v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil)))
		for signature := range strings.FieldsSeq(signatures) {
			if hmac.Equal([]byte(signature), expected) {
				return nil
			}
		}
	}
	return errors.New("the signature of the request matches no secret; give both sides the same one, and pass the body on unchanged")
}
