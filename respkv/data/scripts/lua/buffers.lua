-- Lends the cjson and cmsgpack encoders a table for the parts of their result, and joins the parts.
--
-- Growing a table costs more than filling it, so a small one is used again. It still holds its old parts.

local guard = ...

local charge, concat = guard.charge, table.concat

local PIECE = 32768 -- parts that are joined at once
local KEPT_PARTS_MAX, KEPT_BYTES_MAX = 512, 4096 -- of a result whose table is used again

local buffers, spare = {}, nil

function buffers.borrow()
  local parts = spare or {}
  spare = nil
  return parts
end

-- Joins the first `length` parts, which may be millions, and takes the table back.
function buffers.join(parts, length)
  if length <= PIECE then
    local joined = concat(parts, "", 1, length)
    if length <= KEPT_PARTS_MAX and #joined <= KEPT_BYTES_MAX then
      spare = parts
    end
    return joined
  end
  local pieces = {}
  for first = 1, length, PIECE do
    charge(5000)
    pieces[#pieces + 1] = concat(parts, "", first, first + PIECE - 1 < length and first + PIECE - 1 or length)
  end
  return concat(pieces)
end

return buffers
