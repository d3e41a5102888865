//! A C interface to Avro object container files and schemas. `bridge.h` documents each function.

#![deny(unsafe_op_in_unsafe_fn)]

mod json;
mod type_table;

use std::collections::BTreeMap;
use std::panic::{UnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, PoisonError};

use apache_avro::writer::datum::GenericDatumWriter;
use apache_avro::{Codec, Reader, Schema, Writer, types::Value};
use serde_json::{Deserializer, Value as Json};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const MAGIC: &[u8] = b"Obj\x01";
/// The library would choose a random marker.
const SYNC_MARKER: [u8; 16] = *b"queen.iceberg.v2";
const BLOCK_BYTES: usize = 256 << 10;
/// Limits a decompressed block, and the memory of one decoded record.
const ALLOCATION_BYTES_MAX: usize = 4 << 20;
/// Has the binary encoding of the header's map, but keeps the entries in order.
const HEADER_SCHEMA: &str = r#"{"type": "array", "items": {"type": "record", "name": "entry",
    "fields": [{"name": "key", "type": "string"}, {"name": "value", "type": "string"}]}}"#;

#[repr(C)]
pub struct AvroInput {
    data: *const u8,
    size: usize,
}

impl AvroInput {
    fn bytes(&self) -> &[u8] {
        if self.size == 0 {
            return &[];
        }
        // SAFETY: only C++ creates an AvroInput, from a view that outlives the call.
        unsafe { std::slice::from_raw_parts(self.data, self.size) }
    }
}

#[repr(C)]
pub struct AvroOutput {
    data: *mut u8,
    size: usize,
    ok: bool,
}

/// Parsing a schema takes longer than writing a small file. The callers have only a few, all constant.
fn parse_once(text: &str) -> Result<Arc<Schema>> {
    static PARSED: Mutex<BTreeMap<String, Arc<Schema>>> = Mutex::new(BTreeMap::new());
    let mut parsed = PARSED.lock().unwrap_or_else(PoisonError::into_inner);
    if !parsed.contains_key(text) {
        parsed.insert(text.to_owned(), Arc::new(Schema::parse_str(text)?));
    }
    Ok(Arc::clone(&parsed[text]))
}

/// The library's own header has its entries in random order, and drops attributes of the schema.
fn encode_header(entries: BTreeMap<String, String>) -> Result<Vec<u8>> {
    let entries = entries.into_iter().map(|(key, value)| {
        Value::Record(vec![
            ("key".into(), key.into()),
            ("value".into(), value.into()),
        ])
    });
    let schema = parse_once(HEADER_SCHEMA)?;
    let writer = GenericDatumWriter::builder(&schema).build()?;
    let map = writer.write_value_to_vec(Value::Array(entries.collect()))?;
    Ok([MAGIC, &map, &SYNC_MARKER].concat())
}

fn encode(header: &[u8], records: &[u8]) -> Result<Vec<u8>> {
    let mut header: BTreeMap<String, String> = serde_json::from_slice(header)?;
    header.insert("avro.codec".into(), "deflate".into());
    let schema = parse_once(header.get("avro.schema").ok_or("no schema")?)?;
    let mut writer = Writer::builder()
        .schema(&schema)
        .writer(encode_header(header)?)
        .has_header(true)
        .marker(SYNC_MARKER)
        .codec(Codec::Deflate(Default::default()))
        .block_size(BLOCK_BYTES)
        .build()?;
    for record in Deserializer::from_slice(records).into_iter::<Json>() {
        let value = json::to_avro(&record?, &schema).ok_or("a record does not match the schema")?;
        writer.unvalidated_append_value_ref(&value)?;
    }
    Ok(writer.into_inner()?)
}

fn decode(file: &[u8], output_bytes_max: usize) -> Result<Vec<u8>> {
    apache_avro::util::max_allocation_bytes(ALLOCATION_BYTES_MAX);
    let mut output = Vec::new();
    for record in Reader::new(file)? {
        serde_json::to_writer(&mut output, &json::from_avro(record?)?)?;
        output.push(b'\n');
        if output.len() > output_bytes_max {
            return Err(format!("the records exceed {output_bytes_max} bytes").into());
        }
    }
    Ok(output)
}

fn to_output(work: impl FnOnce() -> Result<Vec<u8>> + UnwindSafe) -> AvroOutput {
    let result = catch_unwind(work).unwrap_or_else(|_| Err("the Avro library panicked".into()));
    let ok = result.is_ok();
    let bytes = result.unwrap_or_else(|error| error.to_string().into_bytes());
    AvroOutput {
        size: bytes.len(),
        data: Box::into_raw(bytes.into_boxed_slice()).cast(),
        ok,
    }
}

#[unsafe(no_mangle)]
pub extern "C" fn queen_avro_encode(header: AvroInput, records: AvroInput) -> AvroOutput {
    to_output(|| encode(header.bytes(), records.bytes()))
}

#[unsafe(no_mangle)]
pub extern "C" fn queen_avro_decode(file: AvroInput, output_bytes_max: usize) -> AvroOutput {
    to_output(|| decode(file.bytes(), output_bytes_max))
}

#[unsafe(no_mangle)]
pub extern "C" fn queen_avro_type_table(texts: AvroInput) -> AvroOutput {
    to_output(|| type_table::of(texts.bytes()))
}

/// # Safety
///
/// `output` comes from this library and is not used again.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn queen_avro_free(output: AvroOutput) {
    drop(unsafe { Box::from_raw(std::ptr::slice_from_raw_parts_mut(output.data, output.size)) });
}
