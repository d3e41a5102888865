#include "cli/data/dump.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "base/text.h"
#include "cli/data/directory.h"
#include "json/writer.h"
#include "machine/model/effects.h"
#include "qlog/verify/verify.h"
#include "query/dead_letter_payload.h"
#include "store/checkpoint/checkpoint_file.h"
#include "store/checkpoint/verify.h"
#include "store/schema/tables.h"
#include "wire/content.h"

namespace queen::cli {
namespace {

// Members with these names hold user data, in every row that has one.
constexpr std::array<std::string_view, 4> kPayloadMembers{"frames", "value", "payload", "data"};

// Returns the member's name in camel case, without the suffix of `namespace_name`.
std::string printed_name(std::string_view member) {
  std::string name(member.substr(0, member.find("_name")));
  for (std::size_t at = name.find('_'); at != std::string::npos; at = name.find('_'))
    name.replace(at, 2, 1, static_cast<char>(name[at + 1] - 'a' + 'A'));
  return name;
}

class RowPrinter {
 public:
  explicit RowPrinter(Payloads payloads) : payloads_(payloads) {}

  template <class T>
  JsonObject object(const T& described) const {
    JsonObject out;
    boost::mp11::mp_for_each<wire::detail::FieldList<T>>(
        [&](auto member) { add(out, member.name, described.*member.pointer); });
    return out;
  }
  JsonObject object(store::DeadLetterRow row) const {
    if (row.in_log) return object<store::DeadLetterRow>(row);
    const auto [stored, encrypted] = query::DeadLetterPayload::decode(row.payload);
    row.payload = Bytes(stored);
    return object<store::DeadLetterRow>(row).add("encrypted", encrypted);
  }
  JsonObject object(store::RedrivenRow row) const {
    if (!row.has_copy) return object(row.transaction_id);
    row.payload = Bytes(query::DeadLetterPayload::decode(row.payload).stored);
    return object<store::RedrivenRow>(row);
  }
  JsonObject object(store::CounterKey key) const {
    key.id = hex_lower(key.id);
    return object<store::CounterKey>(key);
  }
  JsonObject object(std::int64_t number) const { return JsonObject().add("value", number); }
  JsonObject object(const std::vector<Uuid>& ids) const { return JsonObject().raw("ids", json(ids)); }
  JsonObject object(const Bytes& bytes) const {
    JsonObject out;
    add(out, "value", bytes);
    return out;
  }

 private:
  void add(JsonObject& out, std::string_view member, const auto& value) const {
    out.raw(printed_name(member), json(value));
  }
  void add(JsonObject& out, std::string_view member, const SharedBytes& bytes) const {
    add(out, member, bytes.str());
  }
  void add(JsonObject& out, std::string_view member, const Bytes& bytes) const {
    const bool payload = std::ranges::count(kPayloadMembers, member) > 0;
    if (payload) out.add(printed_name(member) + "Bytes", bytes.size());
    if (!payload || payloads_ == Payloads::shown) out.add(printed_name(member), bytes);
  }

  template <class T>
  std::string json(const T& value) const {
    if constexpr (std::is_enum_v<T>)
      return json(static_cast<unsigned>(value));
    else if constexpr (std::is_integral_v<T>)
      return fmt::to_string(value);
    else
      return object(value).str();
  }
  std::string json(const Bytes& bytes) const { return json_bytes(bytes); }
  std::string json(Pid pid) const { return json(pid.value); }
  std::string json(const Uuid& id) const { return json(id.str()); }
  std::string json(const store::LeaseId& id) const { return json(id.str()); }
  std::string json(const Hash128& hash) const { return json(hex_lower(hash.view())); }
  template <class T>
  std::string json(const std::optional<T>& value) const {
    return value ? json(*value) : "null";
  }
  template <class T, std::size_t N>
  std::string json(const SmallVector<T, N>& values) const {
    return json(std::vector<T>(values.begin(), values.end()));
  }
  template <class T>
  std::string json(const std::vector<T>& values) const {
    std::string list;
    for (const T& value : values) list += (list.empty() ? "" : ",") + json(value);
    return "[" + list + "]";
  }

  Payloads payloads_;
};

std::string hex_of(BytesView value) {
  return JsonObject().add("hex", hex_lower(value)).str();
}

std::string term_starts(BytesView value) {
  const auto numbers = store::decode_meta_u64_list(value);
  if (!numbers || numbers->size() % 2 != 0) return hex_of(value);
  std::vector<std::string> terms;
  for (std::size_t i = 0; i < numbers->size(); i += 2)
    terms.push_back(JsonObject().add("firstIndex", (*numbers)[i]).add("term", (*numbers)[i + 1]).str());
  return JsonObject().raw("terms", fmt::format("[{}]", fmt::join(terms, ","))).str();
}

std::string meta(BytesView key, BytesView value) {
  if (key == store::kMetaMembership) return hex_of(value);
  if (const auto bounds = store::decode_meta_u64_list(value); bounds && key == store::kMetaJournal)
    return JsonObject().raw("blocks", fmt::format("[{}]", fmt::join(*bounds, ","))).str();
  if (key == store::kMetaTermStarts) return term_starts(value);
  if (const auto one = store::decode_meta_u64(value)) return JsonObject().add("value", *one).str();
  const auto list = store::decode_meta_u32_list(value);
  if (!list) return hex_of(value);
  return JsonObject().raw("files", fmt::format("[{}]", fmt::join(*list, ","))).str();
}

std::string undecoded(BytesView value, Payloads payloads) {
  if (value.empty()) return "{}";
  JsonObject out;
  out.add("bytes", value.size());
  if (payloads == Payloads::shown) out.add("hex", hex_lower(value));
  return out.str();
}

// A key or a row that cannot be decoded is {"hex":"…"}.
JsonObject row_fields(const store::StoredRow& stored, Payloads payloads) {
  JsonObject out;
  out.add("keyspace", store::name_of(stored.keyspace));
  if (stored.keyspace == store::Keyspace::meta)
    return out.raw("key", JsonObject().add("name", stored.key).str())
        .raw("row", meta(stored.key, stored.value));
  const RowPrinter printer(payloads);
  std::string key_json = hex_of(stored.key), row_json = undecoded(stored.value, payloads);
  store::visit_row(stored.keyspace, stored.key, stored.value, [&](const auto& key, const auto& row) {
    if (key) key_json = printer.object(*key).str();
    if (row) row_json = printer.object(*row).str();
  });
  return out.raw("key", key_json).raw("row", row_json);
}

// Writes a line as `<type> {...}` or, in JSON mode, as `{"line":"<type>",...}`. No object is empty.
class Lines {
 public:
  Lines(bool json, const DumpLine& line) : json_(json), line_(line) {}
  void write(const char* what, const JsonObject& object) const {
    const std::string fields = object.str();
    if (!json_) return line_(fmt::format("{} {}", what, fields));
    line_(fmt::format(R"({{"line":"{}",{})", what, fields.substr(1)));
  }

 private:
  bool json_;
  const DumpLine& line_;
};

class DumpRecords final : public qlog::RecordWalker {
 public:
  DumpRecords(const Lines& lines, const std::string& directory, const DumpOptions& options)
      : lines_(lines), directory_(directory), options_(options) {}

  void file(const std::string& path, const qlog::FileHeader& header,
            const std::optional<Error>& error) override {
    JsonObject out;
    out.add("path", path);
    if (error) return lines_.write("damage", out.add("position", 0).add("what", error->what));
    out.add("fileId", header.file_id);
    if (header.first_seq == qlog::kUnusedFirstSeq)
      out.add("unused", true);
    else
      out.add("firstSeq", header.first_seq);
    lines_.write("file", out);
  }

  void damaged(const qlog::RecordLocation& place, std::uint64_t bytes) override {
    lines_.write("damage", at(place).add("bytes", bytes).add("what", "no valid record"));
  }

  void record(const qlog::RecordLocation& place, const qlog::Record& record, std::size_t bytes) override {
    if (record.seq < options_.from_seq) return;
    JsonObject out = at(place);
    out.add("bytes", bytes).add("seq", record.seq);
    if (record.kind == qlog::RecordKind::message) return message(out, record);
    if (!record.is_part()) return lines_.write("padding", out);
    out.add("copies", record.copies()).add("term", record.term()).add("nowUs", record.created_at);
    if (record.kind == qlog::RecordKind::entry) return entry(out, record);
    const auto stub = qlog::decode_stub_body(record.body);
    if (stub) out.add("entryXxh3", fmt::format("{:016x}", stub->xxh3)).add("entryBytes", stub->length);
    lines_.write("stub", out);
  }

 private:
  JsonObject at(const qlog::RecordLocation& place) const {
    JsonObject out;
    out.add("path", qlog::record_path(directory_, place)).add("position", place.position);
    return out;
  }

  void message(JsonObject& out, const qlog::Record& record) const {
    out.add("pid", record.pid)
        .add("baseOffset", record.base_offset)
        .add("count", record.count)
        .add("createdAt", record.created_at)
        .add("compressed", record.compressed)
        .add("storedBytes", record.payload().size());
    if (record.batch) out.add("batch", true);
    if (const auto good = qlog::check_content(record); !good) out.add("damage", good.error().what);
    if (options_.payloads == Payloads::shown) add_messages(out, record);
    lines_.write("message", out);
  }

  static void add_messages(JsonObject& out, const qlog::Record& record) {
    const auto decoded = qlog::decode_messages(record);
    if (!decoded) return;
    std::string list;
    std::uint64_t offset = record.base_offset;
    for (const auto& frame : decoded->frames) {
      JsonObject one;
      one.add("offset", offset++)
          .add("messageId", frame.message_id)
          .add("transactionId", frame.transaction_id)
          .add("encrypted", frame.encrypted)
          .add("zstd", frame.payload_zstd);
      const MessageContent content = MessageContent::of(frame.payload);
      if (content.is_null() || content.binary)
        one.raw("payload", "null");
      else
        one.add("payload", content.value);
      list += (list.empty() ? "" : ",") + one.str();
      list.pop_back();
      wire::append_content_fields(list, content);
      list += '}';
    }
    out.raw("messages", "[" + list + "]");
  }

  void entry(JsonObject& out, const qlog::Record& record) const {
    out.add("entryBytes", record.body.size());
    const auto entry = machine::decode_entry(record.body);
    if (!entry) {
      out.add("damage", entry.error().what);
      return lines_.write("entry", out);
    }
    out.add("digest", machine::entry_digest(*entry))
        .add("pidBase", entry->pid_base)
        .add("kvVersionBase", entry->kv_version_base)
        .add("commands", entry->commands.size())
        .add("effects", entry->effects.size());
    const auto recorded = std::ranges::count_if(
        entry->commands, [](const machine::EntryCommand& command) { return command.recorded.has_value(); });
    if (recorded > 0) out.add("recordedOutcomes", static_cast<std::size_t>(recorded));
    for (const machine::Effect& effect : entry->effects)
      if (const auto* set = std::get_if<machine::MembershipSet>(&effect))
        out.add("membership", hex_lower(set->membership)).add("dataVersion", set->data_version);
    if (const auto valid = machine::validate_entry(*entry); !valid) out.add("damage", valid.error().what);
    lines_.write("entry", out);
  }

  const Lines& lines_;
  const std::string directory_;
  const DumpOptions& options_;
};

class DumpDamage final : public Findings {
 public:
  explicit DumpDamage(const Lines& lines) : lines_(lines) {}
  void add(Finding finding) override {
    JsonObject out;
    out.add("path", finding.path).add("position", finding.position).add("what", finding.what);
    lines_.write(finding.severity == Severity::damage ? "damage" : "note", out);
  }

 private:
  const Lines& lines_;
};

Status dump_store(const std::string& directory, const DumpOptions& options, const Lines& lines) {
  DumpDamage damage(lines);
  const auto facts = store::verify_store_file(directory, damage, [&](const store::StoredRow& row) {
    if (options.keyspace && row.keyspace != *options.keyspace) return;
    lines.write("row", row_fields(row, options.payloads));
  });
  if (!facts) return facts.error();
  return {};
}

}  // namespace

Status dump_directory(disk::Disk& disk, const std::string& directory, const DumpOptions& options,
                      const DumpLine& line) {
  const auto lock = lock_directory_shared(directory);
  if (!lock) return lock.error();
  const Lines lines(options.json, line);
  if (options.logs) {
    DumpRecords records(lines, directory + "/qlog", options);
    if (auto done = qlog::walk_logs(disk, directory + "/qlog", options.only_logs, records); !done)
      return done;
  }
  if (!options.store) return {};
  return dump_store(directory + "/store", options, lines);
}

Result<std::vector<LogId>> logs_of_queue(disk::Disk& disk, const std::string& directory,
                                         const std::string& tenant, const std::string& queue) {
  const auto layout = qlog::layout_of(disk, directory + "/qlog");
  if (!layout) return layout.error();
  std::vector<LogId> logs;
  const LogId id = qlog::Layout::queue_id(tenant, queue);
  const std::uint32_t lanes = layout->shards > 0 ? 1 : layout->lanes;
  for (std::uint32_t lane = 0; lane < lanes; ++lane) {
    const LogId log = layout->of_partition(id, Pid{lane});
    if (disk.exists(fmt::format("{}/qlog/q{}", directory, log.value)).value_or(false)) logs.push_back(log);
  }
  if (logs.empty())
    return Error{Errc::not_found,
                 fmt::format("queue {} of tenant {} has no log in {}", queue, tenant, directory)};
  return logs;
}

}  // namespace queen::cli
