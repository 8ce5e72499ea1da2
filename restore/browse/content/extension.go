package content

import (
	"path"
	"strings"
)

var extensions = map[string]string{"text/html": ".html", "text/plain": ".txt", "text/x-python": ".py",
	"text/x-web-markdown": ".md", "text/xml": ".xml", "text/css": ".css", "application/json": ".json",
	"application/pdf": ".pdf", "image/png": ".png", "image/jpeg": ".jpg", "image/gif": ".gif",
	"image/svg+xml": ".svg", "image/webp": ".webp"}

// Extension returns the end of a suitable file name, with its dot; "" if none is known.
func (f File) Extension() string {
	if ext := path.Ext(f.Name); len(ext) > 1 && len(ext) <= 8 {
		return ext
	}
	mediaType, _, _ := strings.Cut(f.MediaType, ";")
	return extensions[mediaType]
}

var synonyms = strings.NewReplacer(".jpeg", ".jpg", ".html", ".htm")

// HasExtension reports whether the end of a file name suits the file.
func (f File) HasExtension(ext string) bool {
	return ext != "" && isSameExtension(ext, f.Extension())
}

func isSameExtension(a, b string) bool {
	return synonyms.Replace(strings.ToLower(a)) == synonyms.Replace(strings.ToLower(b))
}

// MediaTypeOf returns the media type that the end of a file name stands for, "" if it is not known.
func MediaTypeOf(ext string) string {
	for mediaType, known := range extensions {
		if isSameExtension(ext, known) {
			return mediaType
		}
	}
	return ""
}
