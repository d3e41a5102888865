#include "sink_runtime/config/settings.h"

#include <fmt/ranges.h>

#include <filesystem>
#include <ranges>

#include "base/strings.h"
#include "base/text.h"
#include "config/reader.h"
#include "s3/aws_defaults.h"
#include "schema/registry.h"

namespace queen::sink {
namespace {

using config::kMiBAsBytes, config::kMsAsUs, config::Reader, config::Setting;

config::Choices<CrashPoint> crash_point_words() {
  using enum CrashPoint;
  return {"a fault point",
          {{"never", never},
           {"off", never},
           {"none", never},
           {"after_intent", after_intent},
           {"mid_upload", mid_upload},
           {"after_upload", after_upload},
           {"before_commit", before_commit},
           {"after_commit", after_commit}}};
}

void read_queues(Reader& in, const QueueList& list, UnitSettings& unit) {
  Setting& setting = in.text(
      "QUEEN_S3_QUEUES",
      "The queues to copy to the bucket; the environment variable also enables the default tenant's sink.",
      unit.all_queues ? "*" : "");
  setting.accepted = "comma list, or *";
  if (!list && !unit.all_queues) in.require(setting);
  unit.all_queues = !list && setting.value == "*";
  if (unit.all_queues) return;

  for (const std::string& item : list.value_or(config::list_items(setting.value))) {
    const std::string name = trim(item);
    if (name == "*" && list) in.fail("queues is a list that holds *, which must stand alone as a string");
    if (name == "*") in.reject(setting, "holds a *, which must stand alone");
    if (!name.empty() && std::ranges::count(unit.queues, name) == 0) unit.queues.push_back(name);
  }
  if (unit.queues.empty() && list) in.fail("queues names no queue");
  if (unit.queues.empty()) in.reject(setting, "names no queue");
}

// Splits `host[:port]`, where the host may be an IPv6 address in brackets.
std::pair<std::string_view, std::optional<std::string_view>> split_port(std::string_view authority) {
  const auto bracket = authority.rfind(']');
  const auto from = bracket == std::string_view::npos ? 0 : bracket;
  const auto colon = authority.find(':', from);
  if (colon == std::string_view::npos) return {authority, std::nullopt};
  return {authority.substr(0, colon), authority.substr(colon + 1)};
}

void parse_endpoint(Reader& in, const Setting& setting, std::string_view path_remedy, std::string& endpoint) {
  std::string_view authority = setting.value;
  if (authority.find('@') != authority.npos)  // the error omits the URL, which may contain a password
    return in.fail("{} contains @: write the host without a user name or password", in.label(setting.name));
  const std::string scheme = lower_ascii(authority.substr(0, authority.find("://") + 3));
  if (scheme != "http://" && scheme != "https://")
    return in.reject(setting, "has no scheme: write http:// or https:// before the host");

  authority.remove_prefix(scheme.size());
  if (authority.ends_with('/')) authority.remove_suffix(1);
  if (authority.find_first_of("/?#") != authority.npos) in.reject(setting, "carries a path: {}", path_remedy);
  const auto [host, port] = split_port(authority);
  if (host.empty() || host.find_first_of(" \t") != host.npos) in.reject(setting, "has no host");
  if (port && !config::parse_number(*port, 1, 65'535))
    in.reject(setting, "has an invalid port: use 1..=65535");
  endpoint = scheme + std::string(authority);
}

// Reads the text setting `name` into `member`. The setting is required unless `member` already has a default.
const Setting& read_required(Reader& in, std::string& member, const char* name, const char* help) {
  Setting& setting = in.text(name, help, member);
  if (member.empty()) in.require(setting);
  member = setting.value;
  return setting;
}

void read_endpoint(Reader& in, UnitSettings& unit) {
  const Setting& setting =
      read_required(in, unit.endpoint, "QUEEN_S3_ENDPOINT", "The URL of the object store.");
  parse_endpoint(in, setting, "set the path within the bucket with " + in.label("QUEEN_S3_PREFIX"),
                 unit.endpoint);
}

void read_credentials(Reader& in, UnitSettings& unit) {
  using enum s3::CredentialSource;
  in.choice(unit.credentials, "QUEEN_S3_CREDENTIALS",
            {"a source of credentials", {{"static", keys}, {"chain", chain}}},
            "Where the credentials come from: static uses the next three settings, and chain the AWS default "
            "credential provider chain, which includes IAM roles.");
  const auto ignored = in.only_if(unit.credentials == keys, [&] {
    Setting& key = in.text(unit.access_key, "QUEEN_S3_ACCESS_KEY", "The access key that signs the requests.");
    in.require(key).value = config::masked(unit.access_key);
    unit.secret_key = trim(in.secret("QUEEN_S3_SECRET_KEY", "The secret key that signs the requests."));
    in.require(in["QUEEN_S3_SECRET_KEY"]);
    unit.session_token =
        trim(in.secret("QUEEN_S3_SESSION_TOKEN", "The session token of a temporary access key."));
  });
  for (const Setting& setting : ignored)
    in.fail("{} is set but QUEEN_S3_CREDENTIALS=chain does not use it: unset one of them", setting.name);
}

std::string_view without_outer_slashes(std::string_view path) {
  while (path.starts_with('/')) path.remove_prefix(1);
  while (path.ends_with('/')) path.remove_suffix(1);
  return path;
}

void read_prefix(Reader& in, UnitSettings& unit) {
  const Setting& setting = in.text("QUEEN_S3_PREFIX", "The root of every key in the bucket.", unit.prefix);
  const std::string label = in.label(setting.name);
  const std::string_view prefix = without_outer_slashes(setting.value);
  if (prefix.empty()) in.reject(setting, "is empty: name at least one path segment");

  // S3 allows keys of 1,024 bytes, and the sink adds up to 473 to the prefix. Stores that map keys to files
  // also limit each segment between slashes.
  constexpr std::size_t kPrefixBytesMax = 512, kSegmentBytesMax = 255;
  if (prefix.size() > kPrefixBytesMax)
    in.fail("{} has {} bytes: use at most {}", label, prefix.size(), kPrefixBytesMax);
  for (const auto part : std::views::split(prefix, '/')) {
    const std::string_view segment(part.begin(), part.end());
    if (segment.empty() || segment == "." || segment == "..")
      in.reject(setting, "has an empty or relative segment \"{}\"", segment);
    if (segment.size() > kSegmentBytesMax)
      in.fail("{} has a segment of {} bytes: use at most {}", label, segment.size(), kSegmentBytesMax);
  }

  if (unit.is_directory() && prefix.starts_with('.'))
    in.reject(setting, "must not start with a dot in a directory");
  unit.prefix = prefix;
}

constexpr std::string_view kLakeScheme = "s3://";

// Returns whether the lake's location is a URL rather than a local directory. Any scheme counts, so that
// gs://bucket is refused instead of being taken for a path.
bool is_lake_url(const Setting& setting) {
  return setting.value.find("://") != std::string::npos;
}

std::string resolve_lake_directory(Reader& in, const Setting& setting) {
  constexpr std::size_t kPathBytesMax = 512;
  std::error_code error;
  std::string path = std::filesystem::absolute(setting.value, error);
  if (!error) path = std::filesystem::weakly_canonical(path, error);
  if (error) in.reject(setting, "cannot be resolved: {}", error.message());
  if (path.ends_with('/')) path.pop_back();
  if (path.empty()) in.reject(setting, "is the root directory: choose an empty one");

  // The path becomes part of every file location in a table, so it may have only what readers accept there.
  if (path.size() > kPathBytesMax || path.find_first_of("?#*[\\") != path.npos || !is_utf8(path) ||
      std::ranges::any_of(path, [](unsigned char c) { return c < ' '; }))
    in.reject(setting,
              "is {}, which readers cannot open: use at most {} bytes of printable UTF-8 without ? # * [ \\",
              path, kPathBytesMax);
  return path;
}

// Takes the bucket and the prefix from `s3://bucket[/prefix]`.
void parse_lake_url(Reader& in, const Setting& setting, UnitSettings& unit) {
  const bool is_s3 = lower_ascii(setting.value).starts_with(kLakeScheme);
  const std::string path = is_s3 ? setting.value.substr(kLakeScheme.size()) : "";
  const std::string bucket = path.substr(0, path.find('/'));
  // The error message omits the URL, because it may contain a password.
  if (bucket.empty() || !is_alphanumeric_or(bucket, ".-_") || path.find_first_of("@?") != path.npos)
    return in.fail(
        "--lake (QUEEN_LAKE_DIR) must be a directory or s3://BUCKET/PREFIX. For a store other than AWS, "
        "put its URL into AWS_ENDPOINT_URL");

  unit.bucket = bucket;
  const std::string_view prefix = without_outer_slashes(std::string_view(path).substr(bucket.size()));
  if (!prefix.empty()) unit.prefix = prefix;
}

// Fills in the bucket's region, credentials and endpoint from the AWS environment variables and profile, as
// the AWS tools would. QUEEN_S3_* settings take precedence, and are read here already because other defaults
// are derived from these values.
void add_aws_defaults(Reader& in, UnitSettings& unit) {
  const s3::AwsDefaults aws = s3::aws_defaults();
  unit.region = in.other("QUEEN_S3_REGION");
  if (unit.region.empty()) unit.region = aws.region;
  const bool has_own_keys = !in.other("QUEEN_S3_ACCESS_KEY").empty();
  unit.credentials = has_own_keys ? s3::CredentialSource::keys : s3::CredentialSource::chain;

  const bool has_own_endpoint = !in.other("QUEEN_S3_ENDPOINT").empty();
  if (!has_own_endpoint && !aws.endpoint.empty()) {
    const Setting configured{.name = "AWS_ENDPOINT_URL[_S3] or the profile's endpoint_url",
                             .value = aws.endpoint};
    parse_endpoint(in, configured, "put the bucket and the prefix into --lake", unit.endpoint);
  }
  if (has_own_endpoint || !aws.endpoint.empty()) {
    unit.path_style = true;
    if (unit.region.empty()) unit.region = "us-east-1";  // the default of MinIO and most other stores
    return;
  }

  if (unit.region.empty() || !is_alphanumeric_or(unit.region, "-"))
    in.fail(
        "--lake (QUEEN_LAKE_DIR) needs the region of the bucket {}, such as eu-west-1: set AWS_REGION, or "
        "AWS_ENDPOINT_URL for a store other than AWS",
        unit.bucket);
  unit.endpoint = s3::aws_endpoint(unit.region);
  // AWS's wildcard TLS certificate does not match a host name made from a bucket name with a dot.
  unit.path_style = unit.bucket.find('.') != std::string::npos;
}

// Returns the defaults that QUEEN_LAKE_DIR sets for the default tenant's sink. They never apply to a sink
// that a tenant configures with its own settings document.
UnitSettings read_lake_defaults(Reader& in) {
  const Setting& setting = in.common().text(
      "QUEEN_LAKE_DIR",
      "Mirrors every queue into Iceberg tables in s3://BUCKET/PREFIX, with the AWS variables "
      "and credentials, or on a single node in a directory.");
  UnitSettings unit;
  if (!setting.is_set()) return unit;

  unit.all_queues = true;
  unit.kind.format = lake::Format::parquet;
  unit.table = TableFormat::iceberg;
  unit.maintenance = true;
  unit.columns = ColumnMode::new_tables;
  unit.start = StartFrom::earliest;
  unit.holds = true;

  if (is_lake_url(setting)) {
    parse_lake_url(in, setting, unit);
    add_aws_defaults(in, unit);
    // Commit less often than to a local directory, because S3 charges for each request.
    unit.max_window_us = kMinuteUs;
  } else {
    unit.bucket = resolve_lake_directory(in, setting);
    unit.max_window_us = 5 * kSecondUs;
  }
  return unit;
}

// Refuses a bucket or a prefix that contradicts the URL of the lake, unless a source of higher precedence
// gives it, as `queenctl --prefix` does. Otherwise the lake would not be where the command line says.
void check_lake_url(Reader& in, const UnitSettings& of_url, const UnitSettings& unit) {
  const Setting& url = in["QUEEN_LAKE_DIR"];
  if (!is_lake_url(url)) return;
  const auto contradict = [&](const Setting& part) {
    if (part.is_set() && part.origin >= url.origin)
      in.reject(part, "contradicts --lake (QUEEN_LAKE_DIR) {}: unset one of them", url.value);
  };

  if (unit.bucket != of_url.bucket) contradict(in["QUEEN_S3_BUCKET"]);
  const bool url_has_prefix =
      without_outer_slashes(url.value).size() > kLakeScheme.size() + of_url.bucket.size();
  if (url_has_prefix && unit.prefix != of_url.prefix) contradict(in["QUEEN_S3_PREFIX"]);
}

// Calls `kRead` to read settings that apply only to an S3 bucket. If the lake is in a local directory
// instead, giving any of them is an error.
template <void (*kRead)(Reader&, UnitSettings&)>
void unless_directory(Reader& in, UnitSettings& unit) {
  UnitSettings unused;
  const bool directory = unit.is_directory();
  for (const Setting& setting : in.only_if(!directory, [&] { kRead(in, directory ? unused : unit); }))
    in.fail("{} needs a bucket, but --lake (QUEEN_LAKE_DIR) names a directory: unset one of them",
            setting.name);
}

void read_bucket(Reader& in, UnitSettings& unit) {
  read_endpoint(in, unit);
  read_required(in, unit.region, "QUEEN_S3_REGION", "The region that requests are signed for.");
  const Setting& bucket = read_required(in, unit.bucket, "QUEEN_S3_BUCKET", "The destination bucket.");
  if (unit.bucket.find_first_of("/ \t") != std::string::npos)
    in.reject(bucket, "is not a bucket name: set the path within the bucket with {}",
              in.label("QUEEN_S3_PREFIX"));
  read_credentials(in, unit);
  in.boolean(unit.path_style, "QUEEN_S3_PATH_STYLE",
             "Puts the bucket into the path of the URL instead of the host name.");
}

void read_destination(Reader& in, UnitSettings& unit) {
  unless_directory<read_bucket>(in, unit);
  read_prefix(in, unit);
}

void read_sse(Reader& in, UnitSettings& unit) {
  using enum s3::Sse;
  const std::string key_label = in.label("QUEEN_S3_SSE_KMS_KEY_ID");
  const std::string hint = "; the key of aws:kms is " + key_label;
  in.choice(unit.sse, "QUEEN_S3_SSE",
            {"a mode", {{"AES256", aes256}, {"aws:kms", aws_kms}, {"kms", aws_kms}}, hint},
            "The server-side encryption mode.");
  Setting& key = in.text(unit.sse_kms_key_id, "QUEEN_S3_SSE_KMS_KEY_ID",
                         "The KMS key id; requires the encryption mode aws:kms.");
  key.value = config::masked(key.value);
  if (key.is_set() && unit.sse != aws_kms)
    in.fail("{} is set but {}={}: a KMS key requires aws:kms", key_label, in.label("QUEEN_S3_SSE"),
            unit.sse == aes256 ? "AES256" : "off");
}

// Reads the file format, compression and layout of data objects. The codecs of JSONL and Parquet are both
// validated, so that a bad value is reported before a later change of format exposes it.
void read_format(Reader& in, UnitSettings& unit) {
  using enum lake::Codec;
  using enum lake::Format;
  using enum Layout;
  in.choice(unit.kind.format, "QUEEN_S3_FORMAT",
            {"a format", {{"jsonl", jsonl}, {"json", jsonl}, {"ndjson", jsonl}, {"parquet", parquet}}},
            "The format of the data objects.");

  lake::Codec text = zstd, columns = zstd;
  in.choice(text, "QUEEN_S3_COMPRESSION",
            {"a codec",
             {{"zstd", zstd}, {"zst", zstd}, {"gzip", gzip}, {"gz", gzip}, {"none", none}, {"off", none}},
             "; the codec of Parquet is " + in.label("QUEEN_S3_PARQUET_CODEC")},
            "The compression of JSONL objects.");
  in.choice(columns, "QUEEN_S3_PARQUET_CODEC",
            {"a codec", {{"zstd", zstd}, {"zst", zstd}, {"snappy", snappy}, {"snap", snappy}}},
            "The compression of Parquet objects.");
  unit.kind.codec = unit.kind.format == parquet ? columns : text;

  in.choice(unit.layout, "QUEEN_S3_LAYOUT",
            {"a layout",
             {{"merged", merged},
              {"per-partition", per_partition},
              {"per_partition", per_partition},
              {"perpartition", per_partition}}},
            "Whether a window is one object, or one for each partition with records in it.");
}

void read_align(Reader& in, UnitSettings& unit) {
  using enum Align;
  in.choice(unit.align, "QUEEN_S3_ALIGN",
            {"an alignment",
             {{"hour", hour}, {"hourly", hour}, {"day", day}, {"daily", day}, {"none", none}, {"off", none}}},
            "The boundary that no window crosses.");
}

void read_table(Reader& in, UnitSettings& unit) {
  const Setting& table =
      in.choice(unit.table, "QUEEN_S3_TABLE",
                {"a table format", {{"none", TableFormat::none}, {"iceberg", TableFormat::iceberg}}},
                "Maintains an Iceberg table for each queue; requires the format parquet.");
  in.integer(unit.snapshot_days, "QUEEN_S3_SNAPSHOT_DAYS", {0, 30},
             "For how many days a table keeps its snapshots, up to 1,000 for each day and 10,000 in all.");
  const Setting& maintenance =
      in.boolean(unit.maintenance, "QUEEN_S3_MAINTENANCE",
                 "Compacts, expires and deletes objects; requires the table iceberg and s3:DeleteObject.");

  if (unit.maintenance && unit.table == TableFormat::none)
    in.reject(maintenance, "requires {}=iceberg, because only the table tells readers which files to read",
              in.label("QUEEN_S3_TABLE"));
  if (unit.table == TableFormat::none) return;
  if (unit.kind.format != lake::Format::parquet)
    in.reject(table, "requires Parquet: set {}=parquet", in.label("QUEEN_S3_FORMAT"));
  // The key prefix is part of every file URL in an Iceberg table, where readers would take these characters
  // for a query, a fragment or a pattern.
  if (unit.prefix.find_first_of("?#*[") != std::string::npos)
    in.reject(table, "cannot be used with {}={}: choose a prefix without ? # * [",
              in.label("QUEEN_S3_PREFIX"), unit.prefix);
}

void read_columns(Reader& in, UnitSettings& unit) {
  using enum ColumnMode;
  const Setting& columns = in.choice(
      unit.columns, "QUEEN_S3_COLUMNS",
      {"a mode", {{"manual", manual}, {"auto", automatic}, {"new", new_tables}}},
      "Whether each field of the payloads gets a column; new means auto for tables that do not exist "
      "yet. Requires the format parquet.");
  if (columns.is_set() && unit.columns != manual && unit.kind.format != lake::Format::parquet)
    in.reject(columns, "requires Parquet: set {}=parquet", in.label("QUEEN_S3_FORMAT"));
}

void read_decoded_queues(Reader& in, UnitSettings& unit) {
  Setting& queues = in.text("QUEEN_S3_DECODE_QUEUES", "The queues whose values the sink decodes.", "*");
  queues.accepted = "comma list, or *";
  if (queues.value == "*") return;
  unit.registry.queues = config::list_items(queues.value);
  if (unit.registry.queues.empty()) in.reject(queues, "names no queue");
  for (const std::string& name : unit.registry.queues) {
    if (name == "*") in.reject(queues, "holds a *, which must stand alone");
    if (!unit.mirrors(name)) in.reject(queues, "names {}: add it to {}", name, in.label("QUEEN_S3_QUEUES"));
  }
}

void read_registry(Reader& in, UnitSettings& unit) {
  RegistrySettings& registry = unit.registry;
  const Setting& url = in.text(registry.url, "QUEEN_S3_REGISTRY_URL",
                               "The schema registry with which Avro, Protobuf and JSON Schema values are "
                               "decoded; requires the format parquet.");
  const std::string label = in.label(url.name);
  const auto ignored = in.only_if(url.is_set(), [&] {
    if (const Status valid = schema::check_registry_url(registry.url, false); !valid)
      in.fail("{} {}", label, valid.error().what);
    while (registry.url.ends_with('/')) registry.url.pop_back();
    if (unit.kind.format != lake::Format::parquet)
      in.fail("{} requires Parquet: set {}=parquet", label, in.label("QUEEN_S3_FORMAT"));

    Setting& user = in.text(registry.user, "QUEEN_S3_REGISTRY_USER", "The user or API key of the registry.");
    registry.password = trim(in.secret("QUEEN_S3_REGISTRY_PASSWORD", "The password of that user."));
    if (registry.user.empty() != registry.password.empty())
      in.fail("set both {} and {}, or neither", in.label(user.name), in.label("QUEEN_S3_REGISTRY_PASSWORD"));

    // The certificates are not secret. They are read like a key so that they can be given as a file, and stay
    // out of the startup log.
    registry.ca_pem = trim(in.secret("QUEEN_S3_REGISTRY_CA",
                                     "Certificates to trust for the registry, as PEM.", Setting::Type::key));
    if (!registry.ca_pem.empty() && registry.ca_pem.find("-----BEGIN CERTIFICATE-----") == std::string::npos)
      in.fail("{} has no certificate: give the PEM text itself", in.label("QUEEN_S3_REGISTRY_CA"));
    read_decoded_queues(in, unit);
  });
  for (const Setting& setting : ignored) in.fail("{} is set but {} is not", in.label(setting.name), label);
}

void read_glue(Reader& in, UnitSettings& unit) {
  GlueSettings& glue = unit.glue;
  const Setting& database =
      in.text(glue.database, "QUEEN_S3_GLUE_DATABASE",
              "The AWS Glue database in which to list the tables; requires the table iceberg.");
  const std::string label = in.label(database.name);
  const auto ignored = in.only_if(database.is_set(), [&] {
    if (glue.database.size() > 255 || !is_alphanumeric_or(glue.database, "_-") ||
        lower_ascii(glue.database) != glue.database)
      in.reject(database, "is not a database name: use 1..=255 characters of a-z 0-9 _ -");
    if (unit.is_directory()) in.reject(database, "requires a bucket: Glue's readers cannot open a directory");
    if (unit.table != TableFormat::iceberg)
      in.reject(database, "requires {}=iceberg", in.label("QUEEN_S3_TABLE"));
    if (!is_alphanumeric_or(unit.region, "-"))
      in.reject(database, "requires an AWS region in {}", in.label("QUEEN_S3_REGION"));

    glue.endpoint = fmt::format("https://glue.{}.amazonaws.com", unit.region);
    const Setting& endpoint =
        in.text("QUEEN_S3_GLUE_ENDPOINT", "The URL of Glue. Defaults to that of AWS in the bucket's region.");
    if (endpoint.is_set()) parse_endpoint(in, endpoint, "remove it", glue.endpoint);
    in.integer(glue.wait_us, "QUEEN_S3_GLUE_WAIT_MS", {0, 604'800'000, kMsAsUs},
               "How much longer maintenance keeps the files of a table whose entry in Glue is behind, in "
               "milliseconds.");
  });

  if (!database.is_set()) glue = {};
  for (const Setting& setting : ignored) in.fail("{} is set but {} is not", in.label(setting.name), label);
}

void read_sink_name(Reader& in, UnitSettings& unit) {
  const Setting& name =
      in.text("QUEEN_S3_SINK", "The name of the sink, which scopes its KV documents.", unit.sink);
  unit.sink = name.value;
  if (unit.sink.size() > 64 || percent_encode_name(unit.sink) != unit.sink)
    in.reject(name,
              "is not a sink name: use 1..=64 characters of A-Z a-z 0-9 . _ -. It scopes the KV documents of "
              "the sink; two sinks on one queue also use different {} values",
              in.label("QUEEN_S3_PREFIX"));
}

std::string read_instance(Reader& in, const SettingsContext& context) {
  Setting& instance = in.text(
      "QUEEN_S3_INSTANCE", "The name of this node in lease and presence rows. Defaults to node-ID@HOSTNAME.");
  const std::string node = fmt::format("node-{}", context.node_id);
  if (!instance.is_set()) {
    instance.value = node + '@' + (context.host_name.empty() ? "localhost" : context.host_name);
  } else if (!instance.value.ends_with('/' + node)) {
    instance.value += '/' + node;
  }
  return instance.value;
}

std::string_view start_text(StartFrom start) {
  if (start == StartFrom::new_queues) return "new";
  return start == StartFrom::latest ? "latest" : "earliest";
}

std::string sse_text(const UnitSettings& unit) {
  if (unit.sse == s3::Sse::off) return "off";
  if (unit.sse == s3::Sse::aes256) return "AES256";
  const std::string& id = unit.sse_kms_key_id;
  if (id.empty()) return "aws:kms";
  return fmt::format("aws:kms(…{})",
                     std::string_view(id).substr(id.size() - std::min<std::size_t>(4, id.size())));
}

}  // namespace

std::string_view name_of(CrashPoint point) {
  for (const auto& [word, value] : crash_point_words().words)
    if (value == point) return word;
  return "never";
}

UnitSettings read_unit_settings(Reader& in, const QueueList& queues, UnitSettings unit) {
  using enum StartFrom;
  read_queues(in, queues, unit);
  for (const auto read :
       {read_destination, unless_directory<read_sse>, read_format, read_align, read_table, read_columns})
    read(in, unit);

  // A sink finds a new queue some seconds after its first messages, which `latest` would skip.
  if (unit.all_queues && unit.start == latest) unit.start = new_queues;
  in.choice(
      unit.start, "QUEEN_S3_START",
      {"a start",
       {{"latest", latest},
        {"now", latest},
        {"end", latest},
        {"earliest", earliest},
        {"beginning", earliest},
        {"new", new_queues}}},
      "Where to start a queue with no committed window; new means earliest for queues created after "
      "the first start of the sink and latest for the others. With QUEEN_S3_QUEUES=*, the default is new.");
  in.integer(unit.target_bytes, "QUEEN_S3_TARGET_MB", {1, 5120, kMiBAsBytes},
             "The uncompressed size at which a window closes, in MiB.");
  in.integer(unit.max_window_us, "QUEEN_S3_MAX_WINDOW_MS", {100, 86'400'000, kMsAsUs},
             "The maximum time that a window stays open, in milliseconds on the broker's clock.");

  read_sink_name(in, unit);
  read_registry(in, unit);
  read_glue(in, unit);
  return unit;
}

UnitSettings read_lake_location(Reader& in) {
  const UnitSettings defaults = read_lake_defaults(in);
  UnitSettings unit = defaults;
  for (const auto read : {read_destination, read_align, read_sink_name}) read(in, unit);
  check_lake_url(in, defaults, unit);
  return unit;
}

NodeSettings read_node_settings(Reader& in, const SettingsContext& context, NodeSettings node) {
  if (context.cores >= 8) node.threads = 2;
  in.integer(node.threads, "QUEEN_S3_THREADS", {1, 64},
             "Threads that build objects, shared by the sinks of every tenant. With 8 or more cores, the "
             "default is 2.");
  in.integer(node.shutdown_grace_us, "QUEEN_S3_SHUTDOWN_GRACE_MS", {100, 3'600'000, kMsAsUs},
             "Maximum time for the sink to drain after a shutdown signal, in milliseconds.");

  config::fit_budget(node.memory_bytes, context.memory_bytes / 4);
  in.integer(node.memory_bytes, "QUEEN_S3_MEMORY_MB", {1, 1'048'576, kMiBAsBytes},
             "How many MiB of records all sinks of the node may buffer.");
  config::fit_budget(node.read_cache_bytes, context.memory_bytes / 8);
  in.integer(node.read_cache_bytes, "QUEEN_S3_READ_CACHE_MB", {1, 1'048'576, kMiBAsBytes},
             "How many MiB of row groups and indexes the node caches for reads beyond retention.");

  in.integer(node.fetch_concurrency, "QUEEN_S3_FETCH_CONCURRENCY", {1, 256},
             "Maximum concurrent log reads per node; a queue makes one at a time. They share a sixteenth "
             "of QUEEN_S3_MEMORY_MB, so a high value makes each read smaller.");
  in.integer(
      node.discovery_interval_us, "QUEEN_S3_DISCOVERY_INTERVAL_MS", {10, 3'600'000, kMsAsUs},
      "The shortest time between two looks at a queue that has been read to its end, in milliseconds.");
  in.integer(node.safe_guard_us, "QUEEN_S3_SAFE_GUARD_MS", {0, 3'600'000, kMsAsUs},
             "Minimum time between the end of a window and the applied log, in milliseconds.");

  in.integer(node.lease_ttl_us, "QUEEN_S3_LEASE_TTL_MS", {1000, 3'600'000, kMsAsUs},
             "Time until a queue's lease expires unless refreshed, in milliseconds.");
  in.integer(node.redo_wait_us, "QUEEN_S3_REDO_WAIT_MS", {0, 3'600'000, kMsAsUs},
             "How long an interrupted window that cannot be written again identically waits for requests of "
             "the earlier attempt, in milliseconds.");
  in.integer(node.multipart_threshold_bytes, "QUEEN_S3_MULTIPART_THRESHOLD_MB", {5, 5120, kMiBAsBytes},
             "An object larger than this many MiB is uploaded in parts of 16 MiB.");
  in.integer(node.checkpoint_every, "QUEEN_S3_CHECKPOINT_EVERY", {1, 100'000},
             "Number of windows between checkpoints.");

  in.integer(node.maintenance_interval_us, "QUEEN_S3_MAINTENANCE_INTERVAL_MS", {100, 86'400'000, kMsAsUs},
             "How often a table is checked for missing files and for maintenance to do, in milliseconds.");
  in.integer(node.delete_grace_us, "QUEEN_S3_DELETE_GRACE_MS", {0, 604'800'000, kMsAsUs},
             "How long maintenance keeps an unreferenced object, in milliseconds. It must exceed the longest "
             "query. QUEEN_S3_REDO_WAIT_MS applies if that is longer.");

  node.instance = read_instance(in, context);
  in.choice(node.crash_at, "QUEEN_S3_CRASH_AT", crash_point_words(),
            "Aborts the broker at a point of the commit sequence, for crash tests.");
  return node;
}

SinkSettings read_settings(Reader& in, const SettingsContext& context) {
  if (const std::string partitions = in.other("QUEEN_S3_PARTITIONS"); !partitions.empty())
    in.fail(
        "QUEEN_S3_PARTITIONS={} is not supported: partitions are found through POST "
        "/api/v1/partitions/changed, and a static list has no safeTime to close a window against",
        partitions);
  std::string standalone;
  for (const char* name : {"QUEEN_S3_LISTEN", "QUEEN_S3_LOG_FORMAT"})
    if (!in.other(name).empty()) standalone.append(standalone.empty() ? "" : ", ").append(name);
  if (!standalone.empty()) in.warn({.name = standalone}, "ignored: the sink uses the broker's port and log");

  SinkSettings out;
  const UnitSettings defaults = read_lake_defaults(in);
  if (defaults.is_directory()) {
    out.node.discovery_interval_us = 250 * kMsUs;
    out.node.safe_guard_us = 0;
    // A window of records is closed only when the log's clock has passed its end. On an idle node only the
    // refresh of the sink's presence advances that clock, so a short TTL makes windows close sooner.
    out.node.lease_ttl_us = 9 * kSecondUs;
  }

  const bool has_queues = defaults.all_queues || !in.other("QUEEN_S3_QUEUES").empty();
  for (const Setting& ignored :
       in.only_if(has_queues, [&] { out.environment = read_unit_settings(in, {}, defaults); }))
    in.fail("{} is set but QUEEN_S3_QUEUES is not: QUEEN_S3_QUEUES turns the sink of the environment on",
            ignored.name);
  if (!has_queues) out.environment.reset();
  if (out.environment) check_lake_url(in, defaults, *out.environment);

  out.node = read_node_settings(in, context, out.node);
  // A node with a directory is in no cluster.
  out.node.is_only_owner =
      out.environment && out.environment->is_directory() && !in["QUEEN_S3_LEASE_TTL_MS"].is_set();
  return out;
}

std::string_view endpoint_host(std::string_view endpoint) {
  return split_port(endpoint.substr(endpoint.find("://") + 3)).first;
}

std::string start_line(const UnitSettings& unit, const NodeSettings& node, std::string_view tenant,
                       std::string_view version) {
  std::string out = fmt::format(
      "queen-s3 {} tenant={} sink={} instance={} queues={} partitions=discovery s3={} bucket={} prefix={} "
      "region={} addressing={} sse={}",
      version, tenant, unit.sink, node.instance,
      unit.all_queues ? "*" : fmt::to_string(fmt::join(unit.queues, ",")), unit.endpoint, unit.bucket,
      unit.prefix, unit.region, unit.path_style ? "path-style" : "virtual-host", sse_text(unit));
  out += fmt::format(" format={} compression={} layout={} align={} target_mb={} max_window_ms={} start={}",
                     lake::name_of(unit.kind.format), lake::name_of(unit.kind.codec), name_of(unit.layout),
                     name_of(unit.align), unit.target_bytes / kMiB, unit.max_window_us / 1000,
                     start_text(unit.start));
  if (unit.table != TableFormat::none) out += fmt::format(" table={}", name_of(unit.table));
  if (unit.maintenance) out += " maintenance=true";
  if (unit.columns != ColumnMode::manual)
    out += unit.columns == ColumnMode::automatic ? " columns=auto" : " columns=new";
  if (!unit.glue.database.empty()) out += fmt::format(" glue={}/{}", unit.glue.endpoint, unit.glue.database);
  if (!unit.registry.url.empty()) out += " registry=" + unit.registry.url;
  out += fmt::format(
      " checkpoint_every={} memory_mb={} fetch_concurrency={} discovery_interval_ms={} safe_guard_ms={} "
      "lease_ttl_ms={} multipart_threshold_mb={} crash_at={}",
      node.checkpoint_every, node.memory_bytes / kMiB, node.fetch_concurrency,
      node.discovery_interval_us / 1000, node.safe_guard_us / 1000, node.lease_ttl_us / 1000,
      node.multipart_threshold_bytes / kMiB, name_of(node.crash_at));
  return out;
}

std::uint64_t download_bytes_max(const UnitSettings& unit, const NodeSettings& node) {
  return unit.untrusted_endpoint ? node.memory_bytes / 4 : UINT64_MAX;
}

std::int64_t delete_grace_us(const NodeSettings& node) {
  return std::max(node.delete_grace_us, node.redo_wait_us);
}

s3::ClientSettings client_settings(const UnitSettings& unit, const NodeSettings& node) {
  s3::ClientSettings out;
  const s3::BucketSettings& bucket = unit;
  static_cast<s3::BucketSettings&>(out) = bucket;
  out.multipart_threshold_bytes = node.multipart_threshold_bytes;
  out.download_bytes_max = download_bytes_max(unit, node);
  return out;
}

s3::HttpSettings registry_client_settings(const UnitSettings& unit) {
  s3::HttpSettings out;
  out.untrusted_endpoint = unit.untrusted_endpoint;
  out.ca_pem = unit.registry.ca_pem;
  out.user = unit.registry.user;
  out.password = unit.registry.password;
  return out;
}

}  // namespace queen::sink
