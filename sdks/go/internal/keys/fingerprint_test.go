package keys

import (
	"net/http/httptest"
	"strings"
	"testing"
)

// The digests were computed with the Python SDK.
func TestDigestsAreThoseOfTheOtherSDKs(t *testing.T) {
	for _, one := range []struct{ mediaType, body, field, digest string }{
		{
			"application/json", `{"b": [1.10, -0, 12e2, null], "a": "é", "a": true}`, "",
			"hf1-sha256:SFg03aA73mjhyBBKJo0mOAe58U_cKYcVanfajbS6g9I",
		},
		{
			"application/json", `{"a": {"b/": [7, 8]}}`, "/a/b~1/1",
			"hf1-sha256:kzqaDXgrdRj8MI2wHUKfaefOPkw2t2QlW2pWLbQR3_o",
		},
		{
			"application/json", `{"a": 1}`, "/c",
			"hf1-sha256:hrNEwOmEJ30flYqbXSdxe2QHWShTmb3AYdHsqVpeQbw",
		},
		{
			"application/json", `"\ud800"`, "",
			"hf1-sha256:CI55nwp-v2OxQqZmNKKe_SScQ42VLejjnKvTvOy4Qi8",
		},
		{
			"application/json", `1e99999999999999999999`, "",
			"hf1-sha256:m6qFi7QSe7aHBX72_sV353tl2InhXzuZfi1azfyaLxY",
		},
		{
			"multipart/form-data; boundary=x", "--x\r\n\r\nhi\r\n--x--\r\n", "",
			"hf1-sha256:uas9Robcv4p45F7XOfzQ-TffYGRqAg86De7N12P588E",
		},
		{
			"text/plain", `1.0`, "",
			"hf1-sha256:kLtZRv3VaYJ32gY2MMrYVPuYMrwcEuWF1zfdrpHX9vw",
		},
	} {
		request := httptest.NewRequest("POST", "/", nil)
		request.Header.Set("Content-Type", one.mediaType)
		parts, _ := Fingerprint(request, []byte(one.body), nil, strings.Fields(one.field))
		if found := parts[strings.TrimSpace("body "+one.field)]; found != one.digest {
			t.Errorf("%s has the digest %s", one.body, found)
		}
	}
	request := httptest.NewRequest("POST", "/", nil)
	request.Header.Set("Cookie", "a=1;b=2")
	request.Header.Set("Authorization", "x")
	found := Caller(request, []string{"Authorization", "cookie"})
	if found != "hf1-sha256:O_bO7r1Oids6v62iAfr3G6kOE--7y0SkbR21qCkG7TU" {
		t.Errorf("the caller has the digest %s", found)
	}
}
