// The connector engine `http`.
#pragma once

#include <memory>

#include "connector/model/engine.h"
#include "webhook/settings.h"

namespace queen::connector {
class EventLoop;
}

namespace queen::webhook {

// `loop` is the executor of the connectors. It and `random` outlive the engine.
std::unique_ptr<connector::Engine> make_engine(connector::EventLoop& loop, Random& random, Settings settings);

}  // namespace queen::webhook
