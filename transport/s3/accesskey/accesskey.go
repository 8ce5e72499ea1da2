// Package accesskey stores the access key of a bucket beside the configuration, where root and the database's user
// both find it.
//
// Each target has its own file, because targets may be at different stores, and databases may have different users:
//
//	/etc/zodbrepl/access-keys/acme-backup-5f1c0a9e3b7d2c44
//
//	# s3://acme-backup/plone
//	[default]
//	aws_access_key_id = AKIA...
//	aws_secret_access_key = ...
//	endpoint_url = https://s3.example.org
//
// The file belongs to the database's user, and root reads it too. So it has none of the AWS settings that run a
// program. No error quotes its content.
package accesskey

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"unicode"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/text/textfile"
)

// Key is an access key, and how its store is reached. Only ID and Secret are required.
type Key struct {
	ID, Secret       string
	Endpoint, Region string
	CABundle         string // the path of the certificate of a private authority
}

// maxFile is the greatest size of a key's file, in bytes.
const maxFile = 16 << 10

// field is a line of the file.
type field struct {
	name  string
	value *string
}

func (k *Key) fields() []field {
	return []field{{"aws_access_key_id", &k.ID}, {"aws_secret_access_key", &k.Secret}, {"endpoint_url", &k.Endpoint},
		{"region", &k.Region}, {"ca_bundle", &k.CABundle}}
}

// FromEnvironment returns what the AWS_* variables have of a key. A key with a session token is temporary: stored, it
// would stop the backups when it expires.
func FromEnvironment() (k Key, isTemporary bool) {
	get := func(name string) string { return strings.TrimSpace(os.Getenv(name)) }
	k = Key{
		ID:       cmp.Or(get("AWS_ACCESS_KEY_ID"), get("AWS_ACCESS_KEY")),
		Secret:   cmp.Or(get("AWS_SECRET_ACCESS_KEY"), get("AWS_SECRET_KEY")),
		Endpoint: cmp.Or(get("AWS_ENDPOINT_URL_S3"), get("AWS_ENDPOINT_URL")),
		Region:   cmp.Or(get("AWS_REGION"), get("AWS_DEFAULT_REGION")),
		CABundle: get("AWS_CA_BUNDLE"),
	}
	if path, err := filepath.Abs(k.CABundle); err == nil && k.CABundle != "" {
		k.CABundle = path
	}
	return k, get("AWS_SESSION_TOKEN") != ""
}

// Path returns the file for the key of a target, which is an s3:// URL, given the path of the configuration.
func Path(config, target string) string {
	bucket, name := identify(target)
	sum := sha256.Sum256([]byte(name))
	return filepath.Join(filepath.Dir(config), "access-keys", fmt.Sprintf("%s-%x", url.PathEscape(bucket), sum[:8]))
}

// identify returns the bucket of a URL, and a name that depends only on the bucket, the prefix and the endpoint. Files
// are stored under that name, so it must not change between releases.
func identify(target string) (bucket, name string) {
	u, err := url.Parse(target)
	if err != nil {
		return "", target // opening it reports the error
	}
	prefix := strings.FieldsFunc(u.Path, func(r rune) bool { return r == '/' })
	name = (&url.URL{Scheme: "s3", Host: u.Host, Path: strings.Join(prefix, "/")}).String()
	if endpoint, err := ParseEndpoint(u.Query().Get("endpoint")); err == nil {
		name += "?endpoint=" + endpoint
	}
	return u.Host, name
}

// ParseEndpoint returns the canonical spelling of an endpoint. Its error does not quote the value.
func ParseEndpoint(value string) (string, error) {
	if !strings.Contains(value, "://") {
		value = "https://" + value
	}
	u, err := url.Parse(value)
	if err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https" ||
		strings.ContainsAny(value, "?#@") {
		return "", errors.New("the endpoint must have the form https://host[:port] or http://host[:port]")
	}
	defaultPort := map[string]string{"http": ":80", "https": ":443"}[u.Scheme]
	host := strings.TrimSuffix(strings.ToLower(u.Host), defaultPort)
	return u.Scheme + "://" + host + strings.TrimRight(u.EscapedPath(), "/"), nil
}

// Store writes or replaces the key of a target, and returns its path. Only root and the user who owns the file that
// owner describes may read it. A crash leaves the old key or the new one.
func Store(config, target string, k Key, owner fs.FileInfo) (path string, err error) {
	path = Path(config, target)
	_, name := identify(target)
	text := "# " + name + "\n[default]\n"
	for _, f := range k.fields() {
		if *f.value = strings.TrimSpace(*f.value); *f.value != "" {
			text += f.name + " = " + *f.value + "\n"
		}
	}

	if err := k.check(); err != nil {
		return "", fault.New(fault.Usage, "the access key for %s is not valid", name).Because(err).
			Keeping("no key was stored").Remedy("give the key again")
	}
	if err := durable.WriteSecret(path, []byte(text), owner); err != nil {
		return "", fault.New(nil, "cannot store the access key for %s", name).Because(err)
	}
	return path, nil
}

func (k Key) check() error {
	if k.ID == "" || k.Secret == "" {
		return errors.New("it needs aws_access_key_id and aws_secret_access_key")
	}
	for _, f := range k.fields() {
		if strings.ContainsFunc(*f.value, func(r rune) bool { return !unicode.IsPrint(r) }) {
			return fmt.Errorf("%s contains a line break or another invisible character", f.name)
		}
		if len(*f.value) > maxFile/8 {
			return fmt.Errorf("%s has more than %d bytes", f.name, maxFile/8)
		}
	}
	if _, err := ParseEndpoint(k.Endpoint); k.Endpoint != "" && err != nil {
		return err
	}
	return nil
}

// Load returns the stored key of a target. ok is false if it has none.
func Load(config, target string) (k Key, ok bool, err error) {
	path := Path(config, target)
	content, err := durable.ReadFile(path, maxFile)
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(content) == 0 { // see Remove
		return Key{}, false, nil
	}
	if err != nil {
		return Key{}, false, err
	}
	if k, err = parse(string(textfile.Decode(content))); err != nil {
		return Key{}, false, fmt.Errorf("%s: %w", path, err)
	}
	return k, true, nil
}

func parse(text string) (k Key, err error) {
	values := map[string]*string{}
	for _, f := range k.fields() {
		values[f.name] = f.value
	}
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line == "[default]" || strings.HasPrefix(line, "#") {
			continue
		}
		name, value, _ := strings.Cut(line, "=")
		to := values[strings.TrimSpace(name)]
		if to == nil || *to != "" {
			return Key{}, fmt.Errorf("line %d has an unknown or repeated setting", i+1)
		}
		*to = strings.TrimSpace(value)
	}
	return k, k.check()
}
