// What an operator says about a connector, as far as it is the same for every engine.
#pragma once

#include <any>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"

namespace queen::connector {

// Who has chosen the host that a connector reaches.
enum class Reach : std::uint8_t {
  administrator,  // any host, except link-local addresses and those of the clouds' metadata services
  tenant,         // of these, only what the operator allows
};

// A valid document, without its secret. Its engine fills in all members.
struct Document {
  std::string_view engine;  // Engine::Traits::name
  bool is_source = false;   // it pushes to its queues; a sink consumes them
  bool enabled = true;

  // The resources for which its author needs grants. The queues are sorted, and each is there once.
  std::vector<std::string> queues = {};
  std::string consumer_group = {};  // of a sink
  bool applies_deletions = false;   // a sink whose messages can delete rows, so that erasures wait for it

  std::size_t connections = 0;  // the most that it holds at a time
  // All that decides who gets the secret. A secret decrypts only for an equal text, so whoever may change a
  // connector cannot make it send its secret to a server of their own. Two engines must never give one text.
  std::string secret_scope = {};

  std::string json = {};   // as it is stored: an object with every default, and with `engine`
  std::any settings = {};  // the engine's own form
};

struct ParsedDocument {
  Document document;
  std::string secret = {};      // in clear; empty for none. An engine with several joins them in one text
  bool keeps_secret = false;    // the request leaves it out, or one of the several
  bool keeps_settings = false;  // it leaves out a setting that Engine::complete_document() fills in
};

// A connector as its KV row has it. docs/formats/connectors.md has the JSON.
struct StoredConnector {
  std::string name;
  Document document;
  Bytes sealed_secret = {};  // an envelope (crypto/envelope.h); empty if there is no secret
  Reach reach = Reach::administrator;
  bool has_plan = false;      // it was last PUT through the proxy
  std::uint64_t resyncs = 0;  // how often a resync has been requested
  // How often a resync of one part has been requested, by the name that the engine gives the part.
  std::map<std::string, std::uint64_t> part_resyncs = {};
  bool deleting = false;       // a source that goes once Worker::release() has succeeded
  std::string origin = {};     // origin_of() at the last PUT
  std::uint64_t restores = 0;  // how often a PUT has changed `origin`

  // Of the KV row.
  std::uint64_t version = 0;
  std::int64_t updated_us = 0;
};

}  // namespace queen::connector
