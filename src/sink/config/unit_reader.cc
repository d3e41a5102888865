#include "sink/config/unit_reader.h"

#include <algorithm>
#include <charconv>
#include <utility>

#include "sink/config/settings.h"

namespace queen::sink::detail {
namespace {

void add_queue(UnitSettings& unit, std::string name) {
  const bool known = std::find(unit.queues.begin(), unit.queues.end(), name) != unit.queues.end();
  if (!name.empty() && !known) unit.queues.push_back(std::move(name));
}

void read_queue_list(SettingReader& reader, const std::vector<std::string>& names, UnitSettings& unit) {
  const std::string setting = reader.name("QUEEN_S3_QUEUES");
  for (const std::string& name : names) {
    if (trim(name) == "*")
      reader.fail(setting + " is a list that holds *, which must stand alone as a string");
    add_queue(unit, trim(name));
  }
  if (unit.queues.empty()) reader.fail(setting + " names no queue");
}

void read_queues(SettingReader& reader, UnitSettings& unit) {
  if (const auto names = reader.list("QUEEN_S3_QUEUES")) return read_queue_list(reader, *names, unit);
  const std::string raw = reader.required("QUEEN_S3_QUEUES");
  if (raw.empty()) return;
  if (raw == "*") {
    unit.all_queues = true;
    return;
  }
  const std::string setting = reader.name("QUEEN_S3_QUEUES");
  std::string_view rest = raw;
  while (true) {
    const auto comma = rest.find(',');
    std::string name = trim(rest.substr(0, comma));
    if (name == "*") reader.fail(fmt::format("{}={} holds a *, which must stand alone", setting, raw));
    add_queue(unit, std::move(name));
    if (comma == std::string_view::npos) break;
    rest.remove_prefix(comma + 1);
  }
  if (unit.queues.empty()) reader.fail(fmt::format("{}={} names no queue", setting, raw));
}

bool is_port(std::string_view text) {
  unsigned port = 0;
  const auto [stop, code] = std::from_chars(text.data(), text.data() + text.size(), port);
  return code == std::errc() && stop == text.data() + text.size() && port >= 1 && port <= 65'535;
}

// Splits `host[:port]`, where the host may be an IPv6 address in brackets.
std::pair<std::string_view, std::optional<std::string_view>> split_port(std::string_view authority) {
  const auto bracket = authority.rfind(']');
  const auto from = bracket == std::string_view::npos ? 0 : bracket;
  const auto colon = authority.find(':', from);
  if (colon == std::string_view::npos) return {authority, std::nullopt};
  return {authority.substr(0, colon), authority.substr(colon + 1)};
}

std::string read_endpoint(SettingReader& reader) {
  const std::string setting = reader.name("QUEEN_S3_ENDPOINT");
  std::string raw = reader.required("QUEEN_S3_ENDPOINT");
  if (raw.empty()) return raw;
  if (raw.find('@') != std::string::npos) {  // not quoted, because it may contain a password
    reader.fail(fmt::format("{} contains @: write the host without a user name or password", setting));
    return raw;
  }
  std::string value = raw;
  if (value.ends_with('/')) value.pop_back();
  const std::string lower = lower_ascii(value);
  std::size_t scheme = 0;
  if (lower.starts_with("http://") || lower == "http:/") scheme = 7;
  if (lower.starts_with("https://") || lower == "https:/") scheme = 8;
  if (scheme == 0) {
    reader.fail(fmt::format("{}={} has no scheme: write http:// or https:// before the host", setting, raw));
    return raw;
  }
  const std::string_view authority = std::string_view(value).substr(std::min(scheme, value.size()));
  if (authority.find_first_of("/?#") != std::string_view::npos) {
    reader.fail(fmt::format("{}={} carries a path: set the path within the bucket with {}", setting, raw,
                            reader.name("QUEEN_S3_PREFIX")));
    return raw;
  }
  const auto [host, port] = split_port(authority);
  if (host.empty() || host.find_first_of(" \t") != std::string_view::npos)
    reader.fail(fmt::format("{}={} has no host", setting, raw));
  if (port && !is_port(*port))
    reader.fail(fmt::format("{}={} has an invalid port: use 1..=65535", setting, raw));
  return lower.substr(0, scheme) + std::string(authority);
}

std::string read_bucket(SettingReader& reader) {
  std::string value = reader.required("QUEEN_S3_BUCKET");
  if (value.find_first_of("/ \t") != std::string::npos)
    reader.fail(fmt::format("{}={} is not a bucket name: set the path within the bucket with {}",
                            reader.name("QUEEN_S3_BUCKET"), value, reader.name("QUEEN_S3_PREFIX")));
  return value;
}

std::string read_prefix(SettingReader& reader) {
  const auto raw = reader.text("QUEEN_S3_PREFIX");
  if (!raw) return "queen";
  const std::string setting = reader.name("QUEEN_S3_PREFIX");
  std::string_view value = *raw;
  while (value.starts_with('/')) value.remove_prefix(1);
  while (value.ends_with('/')) value.remove_suffix(1);
  if (value.empty()) {
    reader.fail(fmt::format("{}={} is empty: name at least one path segment", setting, *raw));
    return "queen";
  }
  // The rest of a key has up to 473 of S3's 1,024 bytes. Stores that map keys to files limit each segment.
  constexpr std::size_t kPrefixBytesMax = 512, kSegmentBytesMax = 255;
  if (value.size() > kPrefixBytesMax)
    reader.fail(fmt::format("{} has {} bytes: use at most {}", setting, value.size(), kPrefixBytesMax));
  std::string_view rest = value;
  while (true) {
    const auto slash = rest.find('/');
    const std::string_view segment = rest.substr(0, slash);
    if (segment.empty() || segment == "." || segment == "..")
      reader.fail(fmt::format("{}={} has an empty or relative segment \"{}\"", setting, *raw, segment));
    if (segment.size() > kSegmentBytesMax)
      reader.fail(fmt::format("{} has a segment of {} bytes: use at most {}", setting, segment.size(),
                              kSegmentBytesMax));
    if (slash == std::string_view::npos) break;
    rest.remove_prefix(slash + 1);
  }
  return std::string(value);
}

std::string read_sink_name(SettingReader& reader) {
  const std::string value = reader.text("QUEEN_S3_SINK").value_or("default");
  constexpr std::string_view kAlphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-";
  if (value.size() > 64 || value.find_first_not_of(kAlphabet) != std::string::npos)
    reader.fail(
        fmt::format("{}={} is not a sink name: use 1..=64 characters of A-Z a-z 0-9 . _ -. It scopes the KV "
                    "documents of the "
                    "sink; two sinks on one queue also use different {} values",
                    reader.name("QUEEN_S3_SINK"), value, reader.name("QUEEN_S3_PREFIX")));
  return value;
}

void read_credentials(SettingReader& reader, UnitSettings& unit) {
  using s3::CredentialSource;
  unit.credentials = reader.choice<CredentialSource>(
      "QUEEN_S3_CREDENTIALS", CredentialSource::keys, "a source of credentials",
      {{"static", CredentialSource::keys}, {"chain", CredentialSource::chain}});
  if (unit.credentials == CredentialSource::keys) {
    unit.access_key = reader.required("QUEEN_S3_ACCESS_KEY");
    unit.secret_key = reader.required("QUEEN_S3_SECRET_KEY");
    unit.session_token = reader.text("QUEEN_S3_SESSION_TOKEN").value_or("");
    return;
  }
  for (const char* name : {"QUEEN_S3_ACCESS_KEY", "QUEEN_S3_SECRET_KEY", "QUEEN_S3_SESSION_TOKEN"})
    if (reader.text(name))
      reader.fail(
          fmt::format("{} is set but QUEEN_S3_CREDENTIALS=chain does not use it: unset one of them", name));
}

void read_sse(SettingReader& reader, UnitSettings& unit) {
  const std::string kms = reader.name("QUEEN_S3_SSE_KMS_KEY_ID");
  unit.sse = reader.choice<s3::Sse>(
      "QUEEN_S3_SSE", s3::Sse::off, "a mode",
      {{"AES256", s3::Sse::aes256}, {"aws:kms", s3::Sse::aws_kms}, {"kms", s3::Sse::aws_kms}},
      "; the key of aws:kms is " + kms);
  unit.sse_kms_key_id = reader.text("QUEEN_S3_SSE_KMS_KEY_ID").value_or("");
  if (!unit.sse_kms_key_id.empty() && unit.sse != s3::Sse::aws_kms)
    reader.fail(fmt::format("{} is set but {}={}: a KMS key requires aws:kms", kms,
                            reader.name("QUEEN_S3_SSE"), unit.sse == s3::Sse::aes256 ? "AES256" : "off"));
}

// Validates both codecs, so that a bad value is reported before a later change of format exposes it.
void read_format(SettingReader& reader, UnitSettings& unit) {
  using lake::Codec;
  using lake::Format;
  unit.kind.format = reader.choice<Format>("QUEEN_S3_FORMAT", Format::jsonl, "a format",
                                           {{"jsonl", Format::jsonl},
                                            {"json", Format::jsonl},
                                            {"ndjson", Format::jsonl},
                                            {"parquet", Format::parquet}});
  const Codec text =
      reader.choice<Codec>("QUEEN_S3_COMPRESSION", Codec::zstd, "a codec",
                           {{"zstd", Codec::zstd},
                            {"zst", Codec::zstd},
                            {"gzip", Codec::gzip},
                            {"gz", Codec::gzip},
                            {"none", Codec::none},
                            {"off", Codec::none}},
                           "; the codec of Parquet is " + reader.name("QUEEN_S3_PARQUET_CODEC"));
  const Codec columns = reader.choice<Codec>(
      "QUEEN_S3_PARQUET_CODEC", Codec::zstd, "a codec",
      {{"zstd", Codec::zstd}, {"zst", Codec::zstd}, {"snappy", Codec::snappy}, {"snap", Codec::snappy}});
  unit.kind.codec = unit.kind.format == Format::parquet ? columns : text;
  unit.layout = reader.choice<Layout>("QUEEN_S3_LAYOUT", Layout::merged, "a layout",
                                      {{"merged", Layout::merged},
                                       {"per-partition", Layout::per_partition},
                                       {"per_partition", Layout::per_partition},
                                       {"perpartition", Layout::per_partition}});
}

void read_table(SettingReader& reader, UnitSettings& unit) {
  unit.table = reader.choice<TableFormat>("QUEEN_S3_TABLE", TableFormat::none, "a table format",
                                          {{"none", TableFormat::none}, {"iceberg", TableFormat::iceberg}});
  if (unit.table == TableFormat::none) return;
  const std::string setting = reader.name("QUEEN_S3_TABLE");
  if (unit.kind.format != lake::Format::parquet)
    reader.fail(
        fmt::format("{}=iceberg requires Parquet: set {}=parquet", setting, reader.name("QUEEN_S3_FORMAT")));
  // Readers take these for a query, a fragment or a pattern.
  if (unit.prefix.find_first_of("?#*[") != std::string::npos)
    reader.fail(fmt::format("{}=iceberg cannot be used with {}={}: choose a prefix without ? # * [", setting,
                            reader.name("QUEEN_S3_PREFIX"), unit.prefix));
}

void read_times(SettingReader& reader, UnitSettings& unit) {
  unit.align = reader.choice<Align>("QUEEN_S3_ALIGN", Align::hour, "an alignment",
                                    {{"hour", Align::hour},
                                     {"hourly", Align::hour},
                                     {"day", Align::day},
                                     {"daily", Align::day},
                                     {"none", Align::none},
                                     {"off", Align::none}});
  unit.start = reader.choice<StartFrom>("QUEEN_S3_START", StartFrom::latest, "a start",
                                        {{"latest", StartFrom::latest},
                                         {"now", StartFrom::latest},
                                         {"end", StartFrom::latest},
                                         {"earliest", StartFrom::earliest},
                                         {"beginning", StartFrom::earliest},
                                         {"new", StartFrom::new_queues}});
  unit.target_bytes = static_cast<std::uint64_t>(reader.number("QUEEN_S3_TARGET_MB", 128)) * kMiB;
  unit.max_window_us = reader.number("QUEEN_S3_MAX_WINDOW_MS", 300'000) * 1000;
}

}  // namespace

std::string_view host_of(std::string_view endpoint) {
  return split_port(endpoint.substr(endpoint.find("://") + 3)).first;
}

UnitSettings read_unit(SettingReader& reader) {
  UnitSettings unit;
  read_queues(reader, unit);
  unit.endpoint = read_endpoint(reader);
  unit.region = reader.required("QUEEN_S3_REGION");
  unit.bucket = read_bucket(reader);
  read_credentials(reader, unit);
  unit.prefix = read_prefix(reader);
  unit.path_style = reader.boolean("QUEEN_S3_PATH_STYLE", false);
  read_sse(reader, unit);
  read_format(reader, unit);
  read_table(reader, unit);
  read_times(reader, unit);
  unit.sink = read_sink_name(reader);
  return unit;
}

}  // namespace queen::sink::detail
