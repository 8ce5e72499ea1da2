package s3test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/stretchr/testify/require"
)

func proxied(s *Server, a Account) *s3.Client {
	return s3.New(s.ClientOf(a).Options(), func(o *s3.Options) { o.BaseEndpoint = &s.Endpoint })
}

func create(s *Server, a Account, key, content string) error {
	_, err := proxied(s, a).PutObject(s.t.Context(), &s3.PutObjectInput{Bucket: &s.Bucket, Key: &key,
		Body: strings.NewReader(content), IfNoneMatch: new("*")})
	return err
}

func TestAFailedRequestTakesEffectOnlyIfItsAnswerIsLost(t *testing.T) {
	for _, fault := range []Fault{{Status: 503, Code: "SlowDown"}, {LoseRequest: true}, {LoseAnswer: true},
		{LoseAnswer: true, Status: 500, Code: "InternalError"}} {
		s := Start(t)
		s.Intercept(func(*Request) Fault { return fault })
		require.ErrorContains(t, create(s, Owner, "a/b", "new"), fault.Code)
		require.Equal(t, fault.LoseAnswer, len(s.List("")) == 1)
		require.Len(t, s.Requests(), 1)
		require.Equal(t, "a/b", s.Requests()[0].Key)
		require.EqualValues(t, 3, s.Requests()[0].Bytes)
	}
}

func TestAChangedRequestIsSignedAgain(t *testing.T) {
	s := StartVersioned(t)
	s.Put("Ä ö", []byte("old"))
	require.ErrorContains(t, create(s, Owner, "Ä ö", "new"), "PreconditionFailed")
	s.Intercept(IgnoreConditions)
	require.NoError(t, create(s, Owner, "Ä ö", "new"))
	require.Equal(t, "new", string(s.Get("Ä ö")))

	s.Put("other", nil)
	s.Intercept(Pages(1))
	page, err := proxied(s, Owner).ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: &s.Bucket})
	require.NoError(t, err)
	require.Len(t, page.Contents, 1)
}

func TestAnAnswerCanBeCut(t *testing.T) {
	s := StartLocked(t)
	s.Put("a", []byte("content"))
	s.Intercept(func(*Request) Fault { return Fault{CutAfter: 3} })
	out, err := proxied(s, Owner).GetObject(t.Context(), &s3.GetObjectInput{Bucket: &s.Bucket, Key: new("a")})
	require.NoError(t, err)
	defer out.Body.Close()
	got, err := io.ReadAll(out.Body)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	require.Equal(t, "con", string(got))
	require.Equal(t, http.StatusOK, s.Requests()[0].Status)
}

func TestAnAccountMayDoOnlyWhatThePolicyAllows(t *testing.T) {
	s := Start(t)
	require.ErrorContains(t, create(s, Writer, "a", "new"), "AccessDenied")
	s.SetPolicy(fmt.Sprintf(`{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": %q,
		"Action": ["s3:PutObject"], "Resource": ["arn:aws:s3:::%s/*"]}]}`, Writer.Principal(), s.Bucket))
	require.NoError(t, create(s, Writer, "a", "new"))
	require.ErrorContains(t, create(s, Reader, "b", "new"), "AccessDenied")
	_, err := s.ClientOf(Writer).DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: &s.Bucket, Key: new("a")})
	require.ErrorContains(t, err, "AccessDenied")
}
