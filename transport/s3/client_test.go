package s3

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/s3test"
)

// setFile points an environment variable at a new file.
func setFile(t *testing.T, variable, content string) {
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	t.Setenv(variable, path)
}

func withoutKeys(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	setFile(t, "AWS_SHARED_CREDENTIALS_FILE", "")
}

func use(t *testing.T, b *Bucket) error {
	_, err := readFile(t, b, markerName)
	return err
}

func signedWith(text string) match {
	return func(r *s3test.Request) bool { return strings.Contains(r.Header.Get("Authorization"), text) }
}

func TestADenialNamesThePermission(t *testing.T) {
	s, b := begun(t)
	inject(s, always, anyRequest, accessDenied)
	errs := map[string]error{"s3:PutObject": b.Create(t.Context(), anEntry, nil),
		"s3:DeleteObject": b.Remove(t.Context(), anEntry), "s3:GetObject": use(t, b)}
	_, errs["s3:ListBucket"] = b.List(t.Context(), "log")
	for permission, err := range errs {
		require.ErrorContains(t, err, permission)
		require.ErrorIs(t, err, fs.ErrPermission)
		require.NotErrorIs(t, err, fs.ErrNotExist)
	}
	require.Len(t, s.Requests(), len(errs))
	s.Intercept(nil)
	require.ErrorIs(t, use(t, writerOf(t, s, "profile="+string(s3test.Reader))), fs.ErrPermission)
}

func TestARejectionNamesItsCause(t *testing.T) {
	s, b := begun(t)
	for says, f := range map[string]s3test.Fault{
		"have expired":       {Status: 400, Code: "ExpiredToken"},
		"clock of this host": {Status: 403, Code: "RequestTimeTooSkewed"},
		"needs a restore":    {Status: 403, Code: "InvalidObjectState"},
		"is full":            {Status: 507, Code: "StorageFull"},
		"region is wrong":    {Status: 400, Code: "AuthorizationHeaderMalformed", Message: "the region 'a' is wrong"},
	} {
		inject(s, always, anyRequest, f)
		err := use(t, b)
		require.ErrorContains(t, err, says)
		require.NotErrorIs(t, err, fs.ErrPermission)
	}
}

func TestAWrongClockIsCorrectedForSigning(t *testing.T) {
	s3test.Start(t) // for the keys
	now := time.Now().UTC().Add(3 * time.Hour)
	endpoint := mock(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Date", now.Format(http.TimeFormat))
		if signed, _ := time.Parse("20060102T150405Z", r.Header.Get("X-Amz-Date")); now.Sub(signed).Abs() > time.Hour {
			http.Error(w, "<Error><Code>RequestTimeTooSkewed</Code></Error>", http.StatusForbidden)
		}
	})
	require.NoError(t, use(t, openURL(t, "s3://bucket?endpoint="+endpoint, Options{})))
}

func TestTheRegionIsFoundUnlessAWrongOneIsGiven(t *testing.T) {
	s3test.Start(t) // for the keys
	t.Setenv("AWS_REGION", "")
	where := "s3://bucket?endpoint=" + mock(t, func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.Header.Get("Authorization"), "/eu-north-1/") {
			w.Header().Set("X-Amz-Bucket-Region", "eu-north-1")
			http.Error(w, "<Error><Code>PermanentRedirect</Code></Error>", http.StatusMovedPermanently)
		}
	})
	require.NoError(t, use(t, openURL(t, where, Options{})))
	require.Contains(t, fault.Next(use(t, openURL(t, where+"&region=us-west-2", Options{}))), "region=eu-north-1")
}

func TestTheEnvironmentGivesTheEndpoint(t *testing.T) {
	s, _ := begun(t)
	for _, variable := range []string{"AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"} {
		t.Run(variable, func(t *testing.T) {
			b := openURL(t, "s3://"+s.Bucket+"/site", Options{})
			t.Setenv(variable, strings.Replace(s.Endpoint, "//", "//user:hunter2@", 1))
			err := use(t, b)
			require.ErrorContains(t, err, "password")
			require.NotContains(t, fault.Explain(err), "hunter2")
			t.Setenv(variable, s.Endpoint)
			require.NoError(t, use(t, b))
		})
	}
}

func TestAProfileIsReadAgainAfterAFailure(t *testing.T) {
	s, _ := begun(t)
	b := writerOf(t, s, "profile=offsite")
	require.ErrorContains(t, use(t, b), "cannot load the AWS configuration")
	profile := "[offsite]\naws_access_key_id=" + string(s3test.Owner) + "\naws_secret_access_key="
	setFile(t, "AWS_SHARED_CREDENTIALS_FILE", profile+"mistyped")
	require.ErrorContains(t, use(t, b), "does not accept the credentials")
	setFile(t, "AWS_SHARED_CREDENTIALS_FILE", profile+s3test.Owner.Secret())
	require.NoError(t, use(t, b))
}

func TestTheCredentialsOfARoleAreRenewed(t *testing.T) {
	for name, c := range map[string]struct{ variable, answer string }{
		"container": {"AWS_CONTAINER_CREDENTIALS_FULL_URI",
			`{"AccessKeyId":"%s","SecretAccessKey":"%s","Expiration":"2100-01-01T00:00:00Z"}`},
		"web identity": {"AWS_ENDPOINT_URL_STS", `<AssumeRoleWithWebIdentityResponse>
			<AssumeRoleWithWebIdentityResult>
			<Credentials><AccessKeyId>%s</AccessKeyId><SecretAccessKey>%s</SecretAccessKey>
			<SessionToken></SessionToken>
			<Expiration>2100-01-01T00:00:00Z</Expiration></Credentials>
			</AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := begun(t)
			withoutKeys(t)
			b := writerOf(t, s)
			require.ErrorContains(t, use(t, b), "no credentials")
			var issued atomic.Int64
			t.Setenv(c.variable, mock(t, func(w http.ResponseWriter, _ *http.Request) {
				account := s3test.Owner
				if issued.Add(1) == 1 {
					account = s3test.Writer
				}
				fmt.Fprintf(w, c.answer, account, account.Secret())
			}))
			if name == "web identity" {
				t.Setenv("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/backup")
				setFile(t, "AWS_WEB_IDENTITY_TOKEN_FILE", "token")
			}
			inject(s, always, signedWith(string(s3test.Writer)), s3test.Fault{Status: 400, Code: "ExpiredToken"})
			require.NoError(t, use(t, b))
			require.NoError(t, use(t, b))
			require.EqualValues(t, 2, issued.Load())
		})
	}
}

func TestAPrivateAuthorityNeedsItsCertificate(t *testing.T) {
	s3test.Start(t) // for the keys
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.StartTLS()
	defer server.Close()
	b := openURL(t, "s3://bucket?endpoint="+server.URL, Options{})
	require.Contains(t, fault.Next(use(t, b)), "AWS_CA_BUNDLE")
	t.Setenv("AWS_CA_BUNDLE", filepath.Join(t.TempDir(), "missing"))
	err := use(t, b)
	require.ErrorContains(t, err, "cannot load")
	require.NotErrorIs(t, err, fs.ErrNotExist)
	setFile(t, "AWS_CA_BUNDLE",
		string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	require.NoError(t, use(t, b))
}

func TestErrorsAndLogsHaveNoSecret(t *testing.T) {
	s, _ := begun(t)
	t.Setenv("AWS_SESSION_TOKEN", "hunter2")
	var requests atomic.Int64
	s.Intercept(func(r *s3test.Request) s3test.Fault {
		f := s3test.Fault{Status: 400, Code: "Echo", Message: r.Header.Get("X-Amz-Security-Token") + "\u202e"}
		if requests.Add(1) == 1 {
			f.Status = 500
		}
		return f
	})
	var log bytes.Buffer
	o := Options{Log: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))}
	for _, text := range []string{fault.Explain(use(t, openURL(t, s.URL("site"), o))), log.String()} {
		require.Contains(t, text, "Echo: ***")
		require.NotContains(t, text, "\u202e")
	}
	setFile(t, "AWS_CONFIG_FILE", "[profile broken]\ncredential_process=echo hunter2")
	err := use(t, writerOf(t, s, "profile=broken"))
	require.ErrorContains(t, err, "credential_process")
	require.NotContains(t, fault.Explain(err), "hunter2")
}
