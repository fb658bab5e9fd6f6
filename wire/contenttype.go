package wire

// DataContentType is the attribute datacontenttype as a header. The encoder does not set
// it, because most protocols have a place of their own for the content type. A broker
// adds it where the protocol's binding or an SDK expects it; see [LacksDataContentType].
const DataContentType = prefix + "datacontenttype"

// LacksDataContentType reports whether headers are those of a CloudEvent in binary mode,
// and do not have [DataContentType].
func LacksDataContentType(headers map[string]string) bool {
	_, binary := headers[attrSpecVersion]
	_, there := headers[DataContentType]
	return binary && !there
}

// DropDataContentType removes [DataContentType] from received headers if it only repeats
// the message's content type, so that it is not taken for a header of the writer.
func DropDataContentType(headers map[string]string, contentType string) {
	if _, binary := headers[attrSpecVersion]; binary && headers[DataContentType] == contentType {
		delete(headers, DataContentType)
	}
}
